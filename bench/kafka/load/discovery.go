package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Waits until each gateway lists all gateways of its build as brokers, and returns their number. Until then, a client
// would use only some of them.
func awaitGateways() int {
	for _, b := range buildsInTurn(1) {
		addresses := strings.Split(b.gateways, ",")
		client := must(kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.DisableClientMetrics()))
		for _, gateway := range client.SeedBrokers() {
			check(eventually(time.Minute, func() error {
				// An empty list of topics asks for the brokers alone.
				request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
				if listed := len(must(request.RequestWith(ctx, gateway)).Brokers); listed != len(addresses) {
					return fmt.Errorf("a gateway of %s lists %d brokers instead of %d", b.name, listed, len(addresses))
				}
				return nil
			}))
		}
		client.Close()
	}
	return len(current.gatewayProcesses())
}
