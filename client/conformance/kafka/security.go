package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// With KAFKA_CA, the client uses TLS and SASL/PLAIN. Each connection reads the files again, because
// an operator may replace them during a run.
func security() []kgo.Opt {
	if os.Getenv("KAFKA_CA") == "" {
		return nil
	}
	return []kgo.Opt{kgo.Dialer(dialTLS), kgo.SASL(plain.Plain(credentials))}
}

func dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	file := os.Getenv("KAFKA_CA")
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate", file)
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 4 * time.Second}, Config: &tls.Config{RootCAs: authorities}}
	return dialer.DialContext(ctx, network, address)
}

func credentials(context.Context) (plain.Auth, error) {
	token, err := os.ReadFile(os.Getenv("KAFKA_TOKEN_FILE"))
	return plain.Auth{User: os.Getenv("KAFKA_USER"), Pass: strings.TrimSpace(string(token))}, err
}
