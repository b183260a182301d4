package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const createRetryDelay = 100 * time.Millisecond

func (o *options) addTopicConfig(setting string) error {
	key, value, found := strings.Cut(setting, "=")
	if !found {
		return errors.New("expected KEY=VALUE")
	}
	o.topicConfigs = append(o.topicConfigs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	return nil
}

func createTopic(o options) error {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	client := o.connect(kgo.RetryTimeout(readyTimeout))
	defer client.Close()
	return requestTopic(ctx, o, client)
}

// requestTopic retries while a new cluster has too few registered brokers.
func requestTopic(ctx context.Context, o options, client *kgo.Client) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic:             o.topic,
		NumPartitions:     int32(o.partitions),
		ReplicationFactor: int16(o.replicas),
		Configs:           o.topicConfigs,
	}}
	for {
		response, err := request.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		result := response.Topics[0]
		err = kerr.ErrorForCode(result.ErrorCode)
		if errors.Is(err, kerr.InvalidReplicationFactor) {
			select {
			case <-time.After(createRetryDelay):
				continue
			case <-ctx.Done():
			}
		}
		if err != nil && result.ErrorMessage != nil {
			return fmt.Errorf("%w %s", err, *result.ErrorMessage)
		}
		return err
	}
}

func deleteTopic(o options) error {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	client := o.connect()
	defer client.Close()
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &o.topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
