package quorate

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"strings"
)

// Position is a point in the history of a group of logs. Every append and every read returns one. Pass it to a
// later read ([Consistency.AtLeast]), and the answer includes everything up to that point, whichever replica
// answers.
//
// The content is opaque. The text form (hex) is for storing a position or sending it to another process.
type Position struct{ token string }

func positionFromWire(token []byte) Position { return Position{string(token)} }

// The id of the cluster that made it, which follows the token's version. Empty if the form is unknown.
func (p Position) cluster() string {
	if len(p.token) < 17 || p.token[0] != 1 {
		return ""
	}
	return p.token[1:17]
}

// ParsePosition reads the text form of a position. Nodes check the content when a read uses it.
func ParsePosition(text string) (Position, error) {
	token, err := hex.DecodeString(text)
	if err != nil {
		return Position{}, newError(ErrInvalid, "%q is not a position: %v", text, err)
	}
	return Position{string(token)}, nil
}

// String returns the text form.
func (p Position) String() string { return hex.EncodeToString([]byte(p.token)) }

// IsZero reports whether this is the zero value, which is no position.
func (p Position) IsZero() bool { return p.token == "" }

// ProducerID is the identity of one writer of one log. Together with the sequence of a batch, it lets the log
// recognise a repeated append. The zero value stands for no id.
type ProducerID [16]byte

// NewProducerID returns a new random id.
func NewProducerID() ProducerID {
	var id ProducerID
	// It never returns an error: without randomness, the program exits.
	_, _ = rand.Read(id[:])
	return id
}

// ParseProducerID reads 32 hex digits, with or without the hyphens of a UUID.
func ParseProducerID(text string) (ProducerID, error) {
	var id ProducerID
	bytes, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(bytes) != len(id) {
		return id, newError(ErrInvalid, "%q is not a producer id: it has 32 hex digits", text)
	}
	return ProducerID(bytes), nil
}

// String returns 32 hex digits.
func (id ProducerID) String() string { return fmt.Sprintf("%x", id[:]) }
