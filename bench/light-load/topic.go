package main

import (
	"fmt"
	"math/rand"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	requestTimeoutMillis = 60_000
	topicAlreadyExists   = 36
)

// awaitBrokers must precede createTopic, because a broker that is still fenced would get replicas but no leaderships.
func awaitBrokers(admin *connection) {
	retry(func() error {
		if brokers := len(metadata(admin).Brokers); brokers < *replicas {
			return fmt.Errorf("only %d brokers are ready", brokers)
		}
		return nil
	})
}

// createTopic returns the leaders once every partition has replicated a record.
func createTopic(admin *connection) (leaders map[string][]int32) {
	request := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: requestTimeoutMillis, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: *topic, NumPartitions: int32(*partitionCount), ReplicationFactor: int16(*replicas),
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new(fmt.Sprint(*replicas))}},
	}}}
	if *oneLeader {
		assignToFirstBrokers(&request.Topics[0])
	}
	retry(func() error {
		if code := admin.call(request).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; code != topicAlreadyExists {
			return responseError("CreateTopics", code)
		}
		return nil
	})
	retry(func() (err error) {
		leaders, err = findLeaders(admin)
		return err
	})
	batch := prepareBatch(rand.New(rand.NewSource(0)), 1)
	stampBatch(batch, -1, -1)
	for address, partitions := range leaders {
		var batches []kmsg.ProduceRequestTopicPartition
		for _, partition := range partitions {
			batches = append(batches, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: batch})
		}
		leader := dial(address)
		retry(func() error { return produceError(leader.call(produceRequest(batches))) })
		check(leader.Close())
	}
	return leaders
}

func assignToFirstBrokers(t *kmsg.CreateTopicsRequestTopic) {
	var brokers []int32
	for i := range int32(t.ReplicationFactor) {
		brokers = append(brokers, i+1)
	}
	for partition := range t.NumPartitions {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: partition, Replicas: brokers})
	}
	t.NumPartitions, t.ReplicationFactor = -1, -1
}

func metadata(admin *connection) *kmsg.MetadataResponse {
	return admin.call(&kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{{Topic: topic}}}).(*kmsg.MetadataResponse)
}

// findLeaders returns the topic's partitions by the address of their leader.
func findLeaders(admin *connection) (map[string][]int32, error) {
	response, leaders := metadata(admin), map[string][]int32{}
	for _, p := range response.Topics[0].Partitions {
		i := slices.IndexFunc(response.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == p.Leader })
		if i < 0 {
			return nil, fmt.Errorf("partition %d has no leader", p.Partition)
		}
		address := net.JoinHostPort(response.Brokers[i].Host, fmt.Sprint(response.Brokers[i].Port))
		leaders[address] = append(leaders[address], p.Partition)
	}
	return leaders, responseError("Metadata", response.Topics[0].ErrorCode)
}

func deleteTopic(admin *connection) {
	request := &kmsg.DeleteTopicsRequest{Version: 3, TimeoutMillis: requestTimeoutMillis, TopicNames: []string{*topic}}
	check(responseError("DeleteTopics", admin.call(request).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode))
}
