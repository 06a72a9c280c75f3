package quorate

import (
	"net"
	"strconv"
	"strings"
)

// The address of a node.
type endpoint struct {
	// HOST:PORT, as gRPC dials it.
	hostPort string
	// The node speaks TLS.
	secure bool
	// The index of its site. Two sites may advertise the same address.
	site int
}

// Parses HOST:PORT, http://HOST:PORT or https://HOST:PORT. secure: what an address without a scheme means.
func parseEndpoint(address string, secure bool) (endpoint, *Error) {
	bare := strings.TrimRight(strings.TrimSpace(address), "/")
	if scheme, rest, ok := strings.Cut(bare, "://"); ok {
		switch strings.ToLower(scheme) {
		case "http":
			secure = false
		case "https":
			secure = true
		default:
			return endpoint{}, newError(ErrInvalid, "%q is not supported: use HOST:PORT or https://HOST:PORT", address)
		}
		bare = rest
	}
	host, port, err := net.SplitHostPort(bare)
	number, notANumber := strconv.ParseUint(port, 10, 16)
	if err != nil || notANumber != nil || number == 0 || host == "" || strings.ContainsAny(host, "/@?# ") {
		return endpoint{}, newError(ErrInvalid, "%q is not the address of a node: use HOST:PORT", address)
	}
	return endpoint{hostPort: net.JoinHostPort(host, port), secure: secure}, nil
}

// String returns the address as a URL.
func (e endpoint) String() string {
	if e.secure {
		return "https://" + e.hostPort
	}
	return "http://" + e.hostPort
}

// Whether traffic to this address stays on this machine.
func (e endpoint) isLoopback() bool {
	host, _, err := net.SplitHostPort(e.hostPort)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
}
