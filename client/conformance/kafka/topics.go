package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Newer fetches name a topic only by its id. As in a consumer, an id is kept until a gateway refuses it, so it has
// to be the same at every gateway and after a switch of sites. Commands run one at a time.
var topicIDs = map[string][16]byte{}

func topicID(ctx context.Context, client *kgo.Client, topic string) ([16]byte, error) {
	if id, found := topicIDs[topic]; found {
		return id, nil
	}
	described, err := describeTopic(ctx, client, topic)
	if err != nil {
		return [16]byte{}, err
	}
	topicIDs[topic] = described.TopicID
	return described.TopicID, nil
}

// Asks any gateway for the metadata of one topic.
func describeTopic(ctx context.Context, client *kgo.Client, topic string) (kmsg.MetadataResponseTopic, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	response, err := request.RequestWith(ctx, anyGateway(client))
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	return response.Topics[0], kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
