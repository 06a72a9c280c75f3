package quorate_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"quorate"
)

// connect returns a client of the cluster in QUORATE_ENDPOINTS. In a program of your own, write
// quorate.Options{Endpoints: []string{"node1:7101", …}} instead, if you prefer.
func connect() *quorate.Client {
	client, err := quorate.New(quorate.FromEnvironment())
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func Example() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	if _, err := client.CreateLog(ctx, "orders", quorate.CreateOptions{IfAbsent: true}); err != nil {
		log.Fatal(err)
	}

	// Exactly once. Concurrent calls are combined into batches.
	appended, err := client.Append(ctx, "orders", quorate.Text("first"), quorate.Text("second"))
	if err != nil {
		log.Fatal(err)
	}

	// From any replica. The answer includes at least the records that were just appended.
	reader, err := client.Read(ctx, "orders", quorate.ReadOptions{
		Consistency: quorate.Consistency{Level: quorate.Eventual, AtLeast: []quorate.Position{appended.Position}},
	})
	if err != nil {
		log.Fatal(err)
	}
	for record, err := range reader.All(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d %s\n", record.Offset, record.Value)
	}
	// Output:
	// 0 first
	// 1 second
}

// A tail continues automatically after broken streams and failed nodes, but not after the end of its own process. For
// that, the consumer stores the next offset together with its results, and starts there.
func ExampleClient_Tail() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	if _, err := client.CreateLog(ctx, "prices", quorate.CreateOptions{IfAbsent: true}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Append(ctx, "prices", quorate.Text("17"), quorate.Text("25")); err != nil {
		log.Fatal(err)
	}

	saved := uint64(0)
	tailer, err := client.Tail(ctx, "prices", quorate.TailOptions{From: quorate.FromOffset(saved)})
	if err != nil {
		log.Fatal(err)
	}
	for record, err := range tailer.All(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", record.Value)
		if saved = record.Offset + 1; saved == 2 {
			break
		}
	}
	// Output:
	// 17
	// 25
}

// A worker goes on where the one before it has stopped. The bill is appended in the same step in which the order is
// acknowledged, so there is one bill for each order, whatever happens.
func ExampleClient_Consume() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	for _, name := range []string{"{shop}/orders", "{shop}/bills"} {
		if _, err := client.CreateLog(ctx, name, quorate.CreateOptions{IfAbsent: true}); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := client.Append(ctx, "{shop}/orders", quorate.Text("apples"), quorate.Text("pears")); err != nil {
		log.Fatal(err)
	}

	for range 2 {
		worker, err := client.Consume(ctx, "{shop}/orders", "billing", quorate.ConsumeOptions{})
		if err != nil {
			log.Fatal(err)
		}
		delivery, err := worker.Next(ctx)
		if err != nil {
			log.Fatal(err)
		}
		order := delivery.Part(0, 1)
		bill := quorate.Text("a bill for " + string(order.Records[0].Value))
		billed, err := order.Append(ctx, quorate.AppendPart{Log: "{shop}/bills", Records: []quorate.Record{bill}})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d %s\n", billed[0].FirstOffset, bill.Value)
		// The other order is given back.
		if err := worker.Close(ctx); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 0 a bill for apples
	// 1 a bill for pears
}

// One writer has many records that must stay in order. It does not wait for each answer before the next append.
func ExampleProducer() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	if _, err := client.CreateLog(ctx, "events", quorate.CreateOptions{IfAbsent: true}); err != nil {
		log.Fatal(err)
	}

	producer, err := client.NewProducer(ctx, "events", quorate.ProducerOptions{})
	if err != nil {
		log.Fatal(err)
	}
	tickets := []*quorate.Ticket{}
	for n := range 1000 {
		// Waits only if too many bytes are in flight.
		ticket, err := producer.Append(ctx, quorate.Text(fmt.Sprint("event ", n)))
		if err != nil {
			log.Fatal(err)
		}
		tickets = append(tickets, ticket)
	}
	if err := producer.Close(ctx); err != nil {
		log.Fatal(err)
	}
	last, err := tickets[999].Wait(ctx)
	fmt.Println(last.FirstOffset, err)
	// Output: 999 <nil>
}

// Optimistic concurrency: read, decide, and append only if nobody else has appended since.
func ExampleClient_AppendWith() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	if _, err := client.CreateLog(ctx, "seats", quorate.CreateOptions{IfAbsent: true}); err != nil {
		log.Fatal(err)
	}

	seats, _, err := client.DescribeLog(ctx, "seats", quorate.Consistency{Level: quorate.Linearizable})
	if err != nil {
		log.Fatal(err)
	}
	unchanged := quorate.AppendOptions{ExpectedOffset: &seats.NextOffset}
	for _, customer := range []string{"Ada", "Grace"} {
		_, err := client.AppendWith(ctx, "seats", []quorate.Record{quorate.Text(customer)}, unchanged)
		if errors.Is(err, quorate.ErrOffsetMismatch) {
			fmt.Println(customer, "has to decide again")
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output: Grace has to decide again
}

// A new writer takes a log over. However late a request of the old one arrives, it is refused.
func ExampleClient_Fence() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	if _, err := client.CreateLog(ctx, "jobs", quorate.CreateOptions{IfAbsent: true}); err != nil {
		log.Fatal(err)
	}
	open := func() *quorate.Producer {
		fenced, err := client.Fence(ctx, "jobs", quorate.FenceOptions{})
		if err != nil {
			log.Fatal(err)
		}
		producer, err := client.NewProducer(ctx, "jobs", quorate.ProducerOptions{WriterEpoch: fenced.WriterEpoch})
		if err != nil {
			log.Fatal(err)
		}
		return producer
	}

	before, now := open(), open()
	for _, producer := range []*quorate.Producer{before, now} {
		ticket, err := producer.Append(ctx, quorate.Text("done"))
		if err != nil {
			log.Fatal(err)
		}
		_, err = ticket.Wait(ctx)
		var detailed *quorate.Error
		if errors.As(err, &detailed) {
			fmt.Println(detailed.Kind, "with effect", detailed.Effect)
		} else {
			fmt.Println("appended")
		}
	}
	// Output:
	// FENCED with effect NONE
	// appended
}

// The next request of a user may reach another web server and another replica. The token makes sure that it shows the
// change.
func ExampleSession() {
	ctx := context.Background()
	client := connect()
	defer client.Close()
	if _, err := client.CreateLog(ctx, "profile", quorate.CreateOptions{IfAbsent: true}); err != nil {
		log.Fatal(err)
	}

	session := client.NewSession()
	if _, err := session.Append(ctx, "profile", quorate.Text("Ada")); err != nil {
		log.Fatal(err)
	}
	cookie := session.Token()

	next := client.NewSession()
	if err := next.Join(cookie); err != nil {
		log.Fatal(err)
	}
	reader, err := next.Read(ctx, "profile", quorate.ReadOptions{From: quorate.FromLast(1)})
	if err != nil {
		log.Fatal(err)
	}
	for record, err := range reader.All(ctx) {
		fmt.Printf("%s %v\n", record.Value, err)
	}
	// Output: Ada <nil>
}
