// Package adapter has what the Go adapters share: the runner's requests, and the loop that answers them.
package adapter

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strings"
)

// Request is one step. README.md lists the fields that each step has.
type Request struct {
	Do, Address, Topic, Group, Codec, Name string
	Protocol, Version, Target, End         string
	Login                                  *Login
	Partition, Partitions                  int32
	Count                                  int
	Timestamp, Offset                      int64
	Retries                                bool
	Settings                               map[string]*string
	Records                                []Record
}

// Brokers returns the bootstrap addresses.
func (r Request) Brokers() []string { return strings.Split(r.Address, ",") }

// Login is for SASL/PLAIN over TLS.
type Login struct{ CA, User, Password string }

// TLS returns a configuration that trusts only the login's authority.
func (l Login) TLS() *tls.Config {
	pem, err := os.ReadFile(l.CA)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		log.Fatalf("no certificate in %s: %v", l.CA, err)
	}
	return &tls.Config{RootCAs: roots}
}

// Record keeps null and empty apart.
type Record struct {
	Partition int32       `json:"partition"`
	Offset    int64       `json:"offset"`
	Timestamp int64       `json:"timestamp"`
	Key       *string     `json:"key"`
	Value     *string     `json:"value"`
	Headers   [][2]string `json:"headers"`
}

// Bytes converts a key or value for a library.
func Bytes(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

// Text is the inverse of Bytes.
func Text(data []byte) *string {
	if data == nil {
		return nil
	}
	text := string(data)
	return &text
}

// Serve answers requests until the input ends. codeOf returns Kafka's error code, or 0.
func Serve(perform func(Request) (any, error), codeOf func(error) int16) {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var request Request
		if err := in.Decode(&request); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := perform(request)
		answer := map[string]any{"result": result}
		if err != nil {
			answer = map[string]any{"error": err.Error(), "code": codeOf(err)}
		}
		if err := out.Encode(answer); err != nil {
			log.Fatal(err)
		}
	}
}
