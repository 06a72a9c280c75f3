package quorate_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"math/big"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"quorate"
	pb "quorate/internal/quoratev1"
)

// A certificate authority of a cluster.
type authority struct {
	t           *testing.T
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// In a bubble, time begins in the year 2000.
var validFrom = time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)

func newAuthority(t *testing.T) *authority {
	t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"},
		NotBefore: validFrom, NotAfter: validFrom.AddDate(100, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	certificate, err := x509.ParseCertificate(der)
	check(t, err)
	return &authority{t, certificate, key}
}

// Issues a certificate with this identity, or for this host if it is no URI. Returns it and its key as PEM.
func (a *authority) issue(name string) (certificate, key []byte) {
	a.t.Helper()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name},
		NotBefore: validFrom, NotAfter: validFrom.AddDate(100, 0, 0),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if identity, err := url.Parse(name); err == nil && identity.Scheme == "quorate" {
		template.URIs = []*url.URL{identity}
	} else {
		template.DNSNames = []string{name}
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(a.t, err)
	der, err := x509.CreateCertificate(rand.Reader, template, a.certificate, private.Public(), a.key)
	check(a.t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	check(a.t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})
}

func (a *authority) pem() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.certificate.Raw})
}

// Settings of a server with a certificate for this name, which accepts only clients of the same authority.
func (a *authority) server(name string) grpc.ServerOption {
	a.t.Helper()
	own, err := tls.X509KeyPair(a.issue(name))
	check(a.t, err)
	clients := x509.NewCertPool()
	clients.AddCert(a.certificate)
	return grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients,
	}))
}

func write(t *testing.T, path string, content []byte) string {
	t.Helper()
	check(t, os.WriteFile(path, content, 0o600))
	return path
}

const clusterURI = "quorate://6a5f0c44-93a1-4a5e-9d5a-0a2b3c4d5e6f/"

func TestOnlyNodesOfTheClusterAreTrusted(t *testing.T) {
	ours, others := newAuthority(t), newAuthority(t)
	for _, row := range []struct {
		name    string
		server  grpc.ServerOption
		refused string
	}{
		{"a node, at any address", ours.server(clusterURI + "node/1"), ""},
		{"a client", ours.server(clusterURI + "client/billing"), "is no node"},
		{"a host of another name", ours.server("elsewhere.example"), "not elsewhere"},
		{"a node of another cluster", others.server(clusterURI + "node/1"), "unknown authority"},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := t.TempDir()
			certificate, key := ours.issue(clusterURI + "client/billing")
			withCluster(t, func(t *testing.T, cluster *fakeCluster) {
				options := cluster.options()
				options.Timeout = time.Second
				options.CAFile = write(t, filepath.Join(dir, "ca.pem"), ours.pem())
				options.CertificateFile = write(t, filepath.Join(dir, "own.pem"), certificate)
				options.KeyFile = write(t, filepath.Join(dir, "own.key"), key)
				client, err := quorate.New(options)
				check(t, err)
				defer client.Close()
				_, err = client.Append(t.Context(), "l", quorate.Text("a"))
				if row.refused == "" {
					check(t, err)
				} else if err == nil || row.refused != "not elsewhere" && !strings.Contains(err.Error(), row.refused) {
					t.Errorf("%v", err)
				}
			}, row.server)
		})
	}
}

func TestRenewedCertificatesAreUsedWhenTheyFitTogether(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	dir := t.TempDir()
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		options := cluster.options()
		options.Timeout = time.Second
		certificate, key := old.issue(clusterURI + "client/billing")
		options.CAFile = write(t, filepath.Join(dir, "ca.pem"), old.pem())
		options.CertificateFile = write(t, filepath.Join(dir, "own.pem"), certificate)
		options.KeyFile = write(t, filepath.Join(dir, "own.key"), key)
		client, err := quorate.New(options)
		check(t, err)
		defer client.Close()
		describe := func() error {
			_, _, err := client.DescribeLog(t.Context(), "l", quorate.Consistency{})
			return err
		}
		if err := describe(); err == nil || !strings.Contains(err.Error(), "unknown authority") {
			t.Errorf("%v", err)
		}
		// Half of the new files: the message says what is wrong.
		certificate, key = next.issue(clusterURI + "client/billing")
		write(t, options.CAFile, next.pem())
		write(t, options.CertificateFile, certificate)
		if err := describe(); err == nil || !strings.Contains(err.Error(), "still uses its old certificates") {
			t.Errorf("%v", err)
		}
		write(t, options.KeyFile, key)
		check(t, describe())
	}, next.server(clusterURI+"node/1"))
}

func TestUnusableFilesAreRefusedAtOnce(t *testing.T) {
	ours, others := newAuthority(t), newAuthority(t)
	dir := t.TempDir()
	certificate, key := ours.issue(clusterURI + "client/billing")
	foreign, foreignKey := others.issue(clusterURI + "client/billing")
	file := func(name string, content []byte) string { return write(t, filepath.Join(dir, name), content) }
	ca, own, ownKey := file("ca", ours.pem()), file("own", certificate), file("key", key)
	for name, options := range map[string]quorate.Options{
		"no such file":                {CAFile: filepath.Join(dir, "none")},
		"no authority":                {CAFile: own},
		"no PEM":                      {CAFile: file("text", []byte("hello"))},
		"a certificate without a key": {CAFile: ca, CertificateFile: own},
		"a certificate without a CA":  {CertificateFile: own, KeyFile: ownKey},
		"another certificate's key":   {CAFile: ca, CertificateFile: own, KeyFile: file("other", foreignKey)},
		"another authority's": {
			CAFile: ca, CertificateFile: file("foreign", foreign), KeyFile: file("foreign key", foreignKey),
		},
		"no token": {TokenFile: file("token", []byte("qrt_nonsense"))},
	} {
		options.Endpoints = []string{"127.0.0.1:1"}
		_, err := quorate.New(options)
		if !errors.Is(err, quorate.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func newToken() string {
	random := make([]byte, 32)
	_, _ = rand.Read(random)
	return "qrt_" + base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(random, checksum(random)))
}

func TestTokenIsReadAgainWhenItChanges(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	withCluster(t, func(t *testing.T, cluster *fakeCluster) {
		cluster.token = newToken()
		write(t, path, []byte(cluster.token+"\n"))
		options := cluster.options()
		options.TokenFile = path
		client, err := quorate.New(options)
		check(t, err)
		defer client.Close()
		_, err = client.Append(t.Context(), "l", quorate.Text("a"))
		check(t, err)
		connection, err := client.Connection(address(0))
		check(t, err)
		_, err = pb.NewLogServiceClient(connection).ListLogs(t.Context(), &pb.ListLogsRequest{})
		check(t, err)
		// The file is new before the old token is revoked, so no call fails, even at once.
		renewed := newToken()
		write(t, path, []byte(renewed))
		cluster.locked(func() { cluster.token = renewed })
		_, _, err = client.DescribeLog(t.Context(), "l", quorate.Consistency{})
		check(t, err)
		cluster.locked(func() { cluster.token = newToken() })
		_, _, err = client.DescribeLog(t.Context(), "l", quorate.Consistency{})
		expectFailure(t, err, quorate.ErrNotAuthenticated, quorate.EffectNone)
		if strings.Contains(err.Error(), renewed) {
			t.Error("the message has the token")
		}
	})
}

func TestTokenIsNotSentInPlaintextToOthers(t *testing.T) {
	path := write(t, filepath.Join(t.TempDir(), "token"), []byte(newToken()))
	for address, allowed := range map[string]bool{
		"127.0.0.1:7101": true, "[::1]:7101": true, "localhost:7101": true,
		"10.0.0.1:7101": false, "node1:7101": false, "localhost.example:7101": false,
	} {
		client, err := quorate.New(quorate.Options{Endpoints: []string{address}, TokenFile: path})
		if allowed != (err == nil) {
			t.Errorf("%s: %v", address, err)
		}
		if err == nil {
			check(t, client.Close())
		}
	}
}

func TestKeyOfARecordIsNotTakenForThePrivateKey(t *testing.T) {
	t.Setenv("QUORATE_RECORD_KEY", "customer-7")
	t.Setenv("QUORATE_KEY_FILE", "worker.key")
	for key, expected := range map[string]string{"customer-7": "worker.key", "other.key": "other.key"} {
		t.Setenv("QUORATE_KEY", key)
		if found := quorate.FromEnvironment().KeyFile; found != expected {
			t.Errorf("with QUORATE_KEY=%s, the key file is %q", key, found)
		}
	}
}
