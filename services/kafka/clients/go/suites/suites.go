// Package suites pins the libraries whose own tests run against the gateway. check.sh compiles those tests.
package suites

import (
	_ "github.com/segmentio/kafka-go"
	_ "github.com/twmb/franz-go/pkg/kgo"
)
