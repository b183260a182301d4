package main

import (
	"math/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const maxInFlight = 5

// A producer is idempotent, and writes to the partitions of one leader in turn.
type producer struct {
	leader     *connection
	partitions []int32
	id         int64
	random     *rand.Rand
	// Each request in flight has its own records, so that a broker's compression finds no repeated batch.
	prepared     [maxInFlight][]kmsg.ProduceRequestTopicPartition
	requestBytes [maxInFlight]int
}

func newProducer(leader *connection, partitions []int32, seed int64) *producer {
	p := &producer{leader: leader, partitions: partitions, random: rand.New(rand.NewSource(seed))}
	retry(func() error {
		response := leader.call(&kmsg.InitProducerIDRequest{Version: 1}).(*kmsg.InitProducerIDResponse)
		p.id = response.ProducerID
		return responseError("InitProducerId", response.ErrorCode)
	})
	for turn := range maxInFlight {
		for range min(*perRequest, len(partitions)) {
			batch := prepareBatch(p.random, *records)
			p.prepared[turn] = append(p.prepared[turn], kmsg.ProduceRequestTopicPartition{Records: batch})
			p.requestBytes[turn] += len(batch)
		}
	}
	return p
}

// run never returns. At a fixed rate, requests are due at random times, and a latency counts from that time, so that a
// stall also counts for the requests that it holds back.
func (p *producer) run(bytesPerSecond float64, counted *totals) {
	inFlight := make(chan time.Time, maxInFlight)
	go func() {
		for turn := 0; ; turn = (turn + 1) % maxInFlight {
			check(produceError(p.leader.receive(produceRequest(nil).ResponseKind())))
			counted.addAcked(p.requestBytes[turn], time.Since(<-inFlight))
		}
	}()
	sequences, next, due := make([]int32, len(p.partitions)), p.random.Intn(len(p.partitions)), time.Now()
	for turn := 0; ; turn = (turn + 1) % maxInFlight {
		batches := p.prepared[turn]
		if bytesPerSecond > 0 {
			seconds := p.random.ExpFloat64() * float64(p.requestBytes[turn]) / bytesPerSecond
			due = due.Add(time.Duration(seconds * float64(time.Second)))
			time.Sleep(time.Until(due))
		} else {
			due = time.Now()
		}
		inFlight <- due
		for i := range batches {
			next = (next + 1) % len(p.partitions)
			batches[i].Partition = p.partitions[next]
			stampBatch(batches[i].Records, p.id, sequences[next])
			sequences[next] += int32(*records)
		}
		p.leader.send(produceRequest(batches))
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
