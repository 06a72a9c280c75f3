package quorate

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// Far more than any chain of certificates; a wrong path may name a file of any size.
const maxPEMBytes = 1 << 20

// Which nodes the client trusts, and how it authenticates.
type security struct {
	// nil: the client trusts nobody, and speaks no TLS.
	certificates *certificates
	// nil: the client has none.
	token *tokenFile
}

func openSecurity(options Options) (*security, *Error) {
	var s security
	if (options.CertificateFile == "") != (options.KeyFile == "") {
		return nil, newError(ErrInvalid, "a certificate needs a key: set both CertificateFile and KeyFile")
	}
	if options.CAFile == "" && options.CertificateFile != "" {
		return nil, newError(ErrInvalid, "the certificate %s can only be shown to nodes that the client trusts: "+
			"set CAFile, too", options.CertificateFile)
	}
	if options.CAFile != "" {
		s.certificates = &certificates{
			authoritiesFile: options.CAFile, ownFile: options.CertificateFile, keyFile: options.KeyFile,
		}
		if err := s.certificates.look(); err != nil {
			return nil, newError(ErrInvalid, "%v", err)
		}
	}
	if options.TokenFile != "" {
		s.token = &tokenFile{path: options.TokenFile}
		if _, err := s.token.current(0); err != nil {
			return nil, err
		}
	}
	return &s, nil
}

// Checks that calls to a node can be made, without making one.
func (s *security) check(to endpoint) *Error {
	if to.secure && s.certificates == nil {
		return newError(ErrInvalid, "%s speaks TLS, and the client trusts no certificate authority: set CAFile to "+
			"the file with the cluster's", to)
	}
	_, err := s.show(to)
	return err
}

// What opens the connections to a node that passed [security.check].
func (s *security) credentials(to endpoint) credentials.TransportCredentials {
	if !to.secure {
		return insecure.NewCredentials()
	}
	host, _, _ := net.SplitHostPort(to.hostPort)
	return credentials.NewTLS(&tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{"h2"},
		// Nodes may move to other addresses without new certificates, so VerifyConnection checks them instead.
		InsecureSkipVerify: true,
		VerifyConnection:   func(state tls.ConnectionState) error { return s.certificates.verify(state, host) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return s.certificates.own(), nil
		},
	})
}

// Why the certificates in use are not those in the files, as an addition to the message about a failed connection.
func (s *security) problem(to endpoint) string {
	if !to.secure || s.certificates == nil {
		return ""
	}
	if err := s.certificates.look(); err != nil {
		return fmt.Sprintf("; the client still uses its old certificates, because %v", err)
	}
	return ""
}

// Certificates from files. The current ones stay in use until the new files match each other.
type certificates struct {
	authoritiesFile, ownFile, keyFile string

	mu sync.Mutex
	// The content in use.
	content     [3][]byte
	authorities *x509.CertPool
	certificate tls.Certificate
}

// Takes the files' content if it is new.
func (c *certificates) look() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var content [3][]byte
	for at, path := range []string{c.authoritiesFile, c.ownFile, c.keyFile} {
		if path == "" {
			continue
		}
		text, err := readSmall(path, maxPEMBytes)
		if err != nil {
			return err
		}
		content[at] = text
	}
	same := func(at int) bool { return bytes.Equal(content[at], c.content[at]) }
	if c.authorities != nil && same(0) && same(1) && same(2) {
		return nil
	}
	authorities, err := parseAuthorities(c.authoritiesFile, content[0])
	if err != nil {
		return err
	}
	var own tls.Certificate
	if c.ownFile != "" {
		if own, err = tls.X509KeyPair(content[1], content[2]); err != nil {
			return fmt.Errorf("%s and %s can't be used: %w", c.ownFile, c.keyFile, err)
		}
		if err := verifyChain(own.Leaf, own.Certificate[1:], authorities, x509.ExtKeyUsageClientAuth); err != nil {
			return fmt.Errorf("the certificate %s would be refused: %w", c.ownFile, err)
		}
	}
	c.content, c.authorities, c.certificate = content, authorities, own
	return nil
}

func readSmall(path string, most int64) ([]byte, error) {
	found, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if found.Size() > most {
		return nil, fmt.Errorf("%s has %d bytes, more than %d: it is another file's content", path, found.Size(), most)
	}
	text, err := os.ReadFile(path)
	return tidy(text), err
}

// Normalizes the lines of a PEM file or a token, however it was saved or concatenated. Both are ASCII, so dropping all
// other bytes removes UTF-16 encoding and byte order marks.
func tidy(text []byte) []byte {
	ascii := slices.DeleteFunc(text, func(b byte) bool { return b == 0 || b > 127 })
	ascii = bytes.ReplaceAll(ascii, []byte("-----BEGIN "), []byte("\n-----BEGIN "))
	var lines []byte
	for _, line := range bytes.FieldsFunc(ascii, func(c rune) bool { return c == '\r' || c == '\n' }) {
		lines = append(append(lines, bytes.TrimSpace(line)...), '\n')
	}
	return lines
}

func parseAuthorities(path string, text []byte) (*x509.CertPool, error) {
	pool, found := x509.NewCertPool(), false
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		authority, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s is damaged: %w", path, err)
		}
		if !authority.IsCA {
			return nil, fmt.Errorf("%s: the certificate of %q is no authority's", path, authority.Subject)
		}
		pool.AddCert(authority)
		found = true
	}
	if !found {
		return nil, fmt.Errorf("%s has no certificate in text form (PEM)", path)
	}
	return pool, nil
}

func verifyChain(leaf *x509.Certificate, others [][]byte, authorities *x509.CertPool, usage x509.ExtKeyUsage) error {
	between := x509.NewCertPool()
	for _, der := range others {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		between.AddCert(certificate)
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: authorities, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	return err
}

// The certificate to present. Empty if there is none.
func (c *certificates) own() *tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.certificate
	return &own
}

// Accepts any node of the cluster, and any server with a certificate for the address that is called. Reads the files
// first: it is called once for each connection, before the client presents its certificate.
func (c *certificates) verify(state tls.ConnectionState, host string) error {
	// The current certificates stay in use until the files match. If the connection fails because of that,
	// [security.problem] adds why.
	_ = c.look()
	c.mu.Lock()
	authorities := c.authorities
	c.mu.Unlock()
	leaf := state.PeerCertificates[0]
	var others [][]byte
	for _, other := range state.PeerCertificates[1:] {
		others = append(others, other.Raw)
	}
	if err := verifyChain(leaf, others, authorities, x509.ExtKeyUsageServerAuth); err != nil {
		return err
	}
	named := false
	for _, identity := range leaf.URIs {
		if identity.Scheme != "quorate" {
			continue
		}
		if !isNode(identity) {
			return fmt.Errorf("%s is no node", identity)
		}
		named = true
	}
	if named {
		return nil
	}
	return leaf.VerifyHostname(host)
}

// Whether it is quorate://CLUSTER/node/ID.
func isNode(identity *url.URL) bool {
	id, ok := strings.CutPrefix(identity.Path, "/node/")
	return ok && id != "" && strings.Trim(id, "0123456789") == ""
}
