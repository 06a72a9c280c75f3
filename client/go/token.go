package quorate

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"regexp"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
)

const (
	// The file is read again when a call needs the token and the last read is older than this.
	lookEvery = time.Second
	// Leaves space for the other headers of a call, within HTTP/2's usual 16 KiB.
	maxJWTBytes = 12 << 10
	// Holds the longest token, also in UTF-16.
	maxTokenFileBytes = 32 << 10
)

// A file with a token. A token that was read stays in use until the file has another one.
type tokenFile struct {
	path string

	mu     sync.Mutex
	token  string
	looked time.Time
	// Why the file can't be used any more.
	problem *Error
}

// Reads the file if the last read is older than this. Fails only if there has never been a token.
func (f *tokenFile) current(age time.Duration) (string, *Error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.looked.IsZero() || time.Since(f.looked) >= age {
		f.look()
	}
	if f.token == "" {
		return "", f.problem
	}
	return f.token, nil
}

func (f *tokenFile) look() {
	f.looked, f.problem = time.Now(), nil
	text, err := readSmall(f.path, maxTokenFileBytes)
	if err != nil {
		f.problem = newError(ErrInvalid, "the file with the token can't be used: %v", err)
		return
	}
	token := strings.TrimSpace(string(text))
	// The errors omit the text, which may be close to a real token.
	switch {
	case !isToken(token) && !isJWT(token):
		f.problem = newError(ErrInvalid, "%s has no token: a character is wrong or missing. A token begins with qrt_, "+
			"or is a signed JWT with nothing around it", f.path)
	case len(token) > maxJWTBytes:
		f.problem = newError(ErrInvalid, "the JWT in %s has %d bytes, and the limit is %d: let its issuer leave out "+
			"claims, such as groups", f.path, len(token), maxJWTBytes)
	default:
		f.token = token
	}
}

// The signature may be empty, because the nodes name what is wrong with such a token.
var jwtForm = regexp.MustCompile(`^([\w-]+)\.[\w-]*\.[\w-]*$`)

// Whether the text has the form of a JWT (RFC 7515, 7.1). So no other secret is sent by mistake.
func isJWT(text string) bool {
	parts := jwtForm.FindStringSubmatch(text)
	if parts == nil {
		return false
	}
	header, err := base64.RawURLEncoding.Strict().DecodeString(parts[1])
	return err == nil && strings.HasPrefix(string(header), "{")
}

// Whether the text is "qrt_", and in URL-safe base64 32 random bytes with their CRC32C. So a mistyped token is never
// sent.
func isToken(text string) bool {
	coded, ok := strings.CutPrefix(text, "qrt_")
	bytes, err := base64.RawURLEncoding.Strict().DecodeString(coded)
	return ok && err == nil && len(bytes) == 36 && binary.BigEndian.Uint32(bytes[32:]) == checksum(bytes[:32])
}

// The credentials that a call or a stream presents.
type shown struct {
	token string
	file  *tokenFile
	// The mark of the cluster that the call is meant for.
	mark string
	// A node that doesn't lead refuses the call, instead of forwarding it.
	wantsRedirects bool
}

// The credentials to send with a call to a node. Fails if others could read the token on the way.
func (s *security) show(to endpoint) (shown, *Error) {
	if s.token == nil {
		return shown{}, nil
	}
	if !to.secure && !to.isLoopback() {
		return shown{}, newError(ErrInvalid,
			"the token is not sent to %s, because everybody on the way could read it: use https://", to)
	}
	token, err := s.token.current(lookEvery)
	return shown{token: token, file: s.token}, err
}

// The context for the call.
func (s shown) onto(ctx context.Context) context.Context {
	if s.mark != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, markHeader, s.mark)
	}
	if s.wantsRedirects {
		ctx = metadata.AppendToOutgoingContext(ctx, redirectHeader, "true")
	}
	if s.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+s.token)
}

// The same error. If the token was refused and the file has a new one, another attempt helps: so a token can be
// replaced while streams that began with the old one are open.
func (s shown) checkRefusal(err *Error) *Error {
	if err.Kind != ErrNotAuthenticated || s.file == nil {
		return err
	}
	changed := *err
	now, _ := s.file.current(0)
	changed.Retryable = now != s.token
	s.file.mu.Lock()
	defer s.file.mu.Unlock()
	if s.file.problem != nil {
		changed.Message += "; the client still uses its old token, because " + s.file.problem.Message
	}
	return &changed
}
