package main

import (
	"math/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const maxInFlight = 5

// A producer is idempotent, and writes to the partitions of one leader in turn.
type producer struct {
	leader       *connection
	partitions   []int32
	id           int64
	random       *rand.Rand
	batches      []kmsg.ProduceRequestTopicPartition
	requestBytes int
}

func newProducer(leader *connection, partitions []int32, seed int64) *producer {
	p := &producer{leader: leader, partitions: partitions, random: rand.New(rand.NewSource(seed))}
	retry(func() error {
		response := leader.call(&kmsg.InitProducerIDRequest{Version: 1}).(*kmsg.InitProducerIDResponse)
		p.id = response.ProducerID
		return responseError("InitProducerId", response.ErrorCode)
	})
	for range min(*perRequest, len(partitions)) {
		batch := prepareBatch(p.random, *records)
		p.batches = append(p.batches, kmsg.ProduceRequestTopicPartition{Records: batch})
		p.requestBytes += len(batch)
	}
	return p
}

// run never returns. At a fixed rate, requests are due at random times, and a latency counts from that time, so that a
// stall also counts for the requests that it holds back.
func (p *producer) run(bytesPerSecond float64, counted *totals) {
	request, inFlight := produceRequest(p.batches), make(chan time.Time, maxInFlight)
	go func() {
		for {
			check(produceError(p.leader.receive(request.ResponseKind())))
			counted.addAcked(p.requestBytes, time.Since(<-inFlight))
		}
	}()
	sequences, next, due := make([]int32, len(p.partitions)), p.random.Intn(len(p.partitions)), time.Now()
	for {
		if bytesPerSecond > 0 {
			seconds := p.random.ExpFloat64() * float64(p.requestBytes) / bytesPerSecond
			due = due.Add(time.Duration(seconds * float64(time.Second)))
			time.Sleep(time.Until(due))
		} else {
			due = time.Now()
		}
		inFlight <- due
		for i := range p.batches {
			next = (next + 1) % len(p.partitions)
			p.batches[i].Partition = p.partitions[next]
			stampBatch(p.batches[i].Records, p.id, sequences[next])
			sequences[next] += int32(*records)
		}
		p.leader.send(request)
	}
}

func produceRequest(batches []kmsg.ProduceRequestTopicPartition) *kmsg.ProduceRequest {
	topics := []kmsg.ProduceRequestTopic{{Topic: *topic, Partitions: batches}}
	return &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: requestTimeoutMillis, Topics: topics}
}

func produceError(response kmsg.Response) error {
	for _, p := range response.(*kmsg.ProduceResponse).Topics[0].Partitions {
		if err := responseError("Produce", p.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}
