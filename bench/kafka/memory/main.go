// Memory serves Kafka's protocol from its memory, with one copy of each record and no disk. The typical loads run on it
// to show what the client alone allows: no real broker can have a much lower latency or a much higher rate.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"
)

func main() {
	port := flag.Int("port", 0, "the port on loopback")
	flag.Parse()
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	broker, err := kfake.NewCluster(kfake.Ports(*port))
	if err != nil {
		fmt.Fprintln(os.Stderr, "memory:", err)
		os.Exit(1)
	}
	defer broker.Close()
	fmt.Println("listening for Kafka clients on", broker.ListenAddrs()[0])
	<-stopped.Done()
}
