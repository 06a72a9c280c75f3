// A worker for services/kafka/clients/suite/whole_topic.py: topicworker TOPIC CURSOR JOURNAL. It appends the key and the
// value of each record to the file JOURNAL, and prints its partitions whenever they change.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"quorate"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	journal, err := os.OpenFile(os.Args[3], os.O_WRONLY|os.O_APPEND, 0)
	check(err)
	options := quorate.FromEnvironment()
	options.Timeout = time.Minute
	client, err := quorate.New(options)
	check(err)
	topic, err := client.DescribeTopic(ctx, os.Args[1])
	check(err)
	worker, err := client.ConsumeTopic(ctx, topic.Name, os.Args[2], quorate.ConsumeOptions{Lease: 3 * time.Second})
	check(err)
	go printPartitions(worker)
	for {
		delivery, err := worker.Next(ctx)
		if ctx.Err() != nil {
			break
		}
		check(err)
		for _, record := range delivery.All() {
			if own := quorate.PartitionFor(record.Key, len(topic.Partitions)); own != delivery.Partition() {
				log.Fatalf("key %q is in partition %d, but this SDK sends it to %d", record.Key, delivery.Partition(), own)
			}
			// The work takes time, so that most kills interrupt a delivery.
			time.Sleep(5 * time.Millisecond)
			_, err := fmt.Fprintf(journal, "%s %s\n", record.Key, record.Value)
			check(err)
		}
		delivery.Done()
	}
	check(client.Close())
}

func printPartitions(worker *quorate.TopicConsumer) {
	printed := ""
	for range time.Tick(50 * time.Millisecond) {
		if partitions := fmt.Sprint(worker.Partitions()); partitions != printed {
			fmt.Println(partitions)
			printed = partitions
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
