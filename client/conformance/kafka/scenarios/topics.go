package main

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Returns the only gateway. Requests that are sent to it directly are not repeated after a refusal.
func gateway(client *kgo.Client) *kgo.Broker {
	return client.SeedBrokers()[0]
}

func create(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	if c.Defaults != nil && !*c.Defaults {
		return answer{"lacks": "a creation without the cluster's defaults"}, nil
	}
	topic := kmsg.CreateTopicsRequestTopic{Topic: c.Log, NumPartitions: c.Partitions, ReplicationFactor: -1}
	if c.Table {
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: kmsg.StringPtr("compact")}}
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	response, err := request.RequestWith(ctx, gateway(client))
	if err != nil {
		return nil, err
	}
	return answer{}, kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func grow(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: c.Log, Count: c.Partitions}}
	response, err := request.RequestWith(ctx, gateway(client))
	if err != nil {
		return nil, err
	}
	return answer{}, kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func deleteTopic(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames = []string{c.Log}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &c.Log}}
	response, err := request.RequestWith(ctx, gateway(client))
	if err != nil {
		return nil, err
	}
	return answer{}, kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func list(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, gateway(client))
	if err != nil {
		return nil, err
	}
	topics := map[string]int{}
	for _, topic := range response.Topics {
		if strings.HasPrefix(*topic.Topic, c.Log) {
			topics[*topic.Topic] = len(topic.Partitions)
		}
	}
	return answer{"topics": topics}, nil
}

func describe(ctx context.Context, client *kgo.Client, topic string) (kmsg.MetadataResponseTopic, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	response, err := request.RequestWith(ctx, gateway(client))
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	return response.Topics[0], kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

func describeSettings(ctx context.Context, client *kgo.Client, topic string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	request.IncludeDocumentation = true
	response, err := request.RequestWith(ctx, gateway(client))
	if err != nil {
		return nil, err
	}
	return response.Resources[0].Configs, kerr.ErrorForCode(response.Resources[0].ErrorCode)
}

// Returns the settings that the topic has been given, or has inherited from the cluster's defaults.
func settings(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	all, err := describeSettings(ctx, client, c.Log)
	values := map[string]*string{}
	for _, setting := range all {
		isInherited := setting.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig
		if isInherited || setting.Source == kmsg.ConfigSourceDynamicTopicConfig {
			values[setting.Name] = setting.Value
		}
	}
	return answer{"settings": values}, err
}

// The gateway reports a difference between partitions in the setting's documentation.
func differences(ctx context.Context, client *kgo.Client, c command) (answer, error) {
	all, err := describeSettings(ctx, client, c.Log)
	differing := []string{}
	for _, setting := range all {
		if setting.Documentation != nil && *setting.Documentation != "" {
			differing = append(differing, setting.Name)
		}
	}
	return answer{"differing": differing}, err
}
