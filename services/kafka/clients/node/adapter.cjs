// The adapter for KafkaJS. It is CommonJS, so that NODE_PATH can name the installed packages.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require("kafkajs");

function connect({ address, login }) {
  return new Kafka({
    brokers: address.split(","),
    logLevel: logLevel.WARN,
    logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
    ...(login && {
      ssl: { ca: readFileSync(login.ca) },
      sasl: { mechanism: "plain", username: login.user, password: login.password },
    }),
  });
}

async function using(client, work) {
  try {
    await client.connect();
    return await work(client);
  } finally {
    await client.disconnect();
  }
}

function produce(kafka, { topic, partition, codec, records }) {
  const messages = records.map((record) => {
    const headers = {};
    for (const [name, value] of record.headers) (headers[name] ??= []).push(value);
    return { ...record, partition, headers };
  });
  const compression = codec === "gzip" ? CompressionTypes.GZIP : CompressionTypes.None;
  return using(kafka.producer({ idempotent: codec !== undefined }), async (producer) => {
    const [{ baseOffset }] = await producer.send({ topic, messages, compression });
    return records.map((_, index) => Number(baseOffset) + index);
  });
}

// The consumer commits what it has handled before it disconnects.
function consume(kafka, { topic, group, count }) {
  return using(kafka.consumer({ groupId: group }), async (consumer) => {
    await consumer.subscribe({ topic, fromBeginning: true });
    const records = [];
    return new Promise((resolve, reject) => {
      consumer.on(consumer.events.CRASH, (event) => event.payload.restart || reject(event.payload.error));
      const eachMessage = async ({ partition, message }) => {
        records.push({
          partition,
          offset: Number(message.offset),
          timestamp: Number(message.timestamp),
          key: message.key?.toString() ?? null,
          value: message.value?.toString() ?? null,
          headers: Object.entries(message.headers).flatMap(([name, all]) => [all].flat().map((v) => [name, `${v}`])),
        });
        if (records.length === count) resolve(records);
      };
      consumer.run({ eachMessage }).catch(reject);
    });
  });
}

// The first `count` values of a topic. Nothing is committed.
function peek(kafka, { topic, group, count }) {
  return using(kafka.consumer({ groupId: group, maxWaitTimeInMs: 100 }), async (consumer) => {
    await consumer.subscribe({ topic, fromBeginning: true });
    const values = [];
    return new Promise((resolve, reject) => {
      const eachMessage = async ({ message }) => {
        if (values.push(message.value) === count) resolve(values);
      };
      consumer.run({ autoCommit: false, eachMessage }).catch(reject);
    });
  });
}

function transact(kafka, request) {
  const { topic, group, count, target, end } = request;
  return using(kafka.producer({ transactionalId: group }), async (producer) => {
    const transaction = await producer.transaction();
    const values = await peek(kafka, request);
    await transaction.send({ topic: target, messages: values.map((value) => ({ key: end, value })) });
    const topics = [{ topic, partitions: [{ partition: 0, offset: `${count}` }] }];
    await transaction.sendOffsets({ consumerGroupId: group, topics });
    if (end === "fence") await using(kafka.producer({ transactionalId: group }), (successor) => successor.transaction());
    await (end === "abort" ? transaction.abort() : transaction.commit());
  });
}

// One producer, which lasts from one request to the next.
let lasting;
let transaction;

async function open(kafka, { group }) {
  lasting = kafka.producer({ transactionalId: group });
  await lasting.connect();
}

async function stage(_kafka, { topic, partition, records }) {
  transaction = await lasting.transaction();
  await transaction.send({ topic, messages: records.map(({ value }) => ({ partition, value })) });
}

async function end(_kafka, { topic, group, offset, end }) {
  const topics = [{ topic, partitions: [{ partition: 0, offset: `${offset}` }] }];
  await transaction.sendOffsets({ consumerGroupId: group, topics });
  await (end === "abort" ? transaction.abort() : transaction.commit());
}

const administration = {
  async create(admin, { topic, partitions, settings }) {
    const configEntries = Object.entries(settings).map(([name, value]) => ({ name, value }));
    // KafkaJS turns TOPIC_ALREADY_EXISTS into false.
    if (!(await admin.createTopics({ topics: [{ topic, numPartitions: partitions, configEntries }] }))) {
      throw Object.assign(new Error("the topic exists"), { code: 36 });
    }
  },
  grow: (admin, { topic, partitions }) => admin.createPartitions({ topicPartitions: [{ topic, count: partitions }] }),
  delete: (admin, { topic }) => admin.deleteTopics({ topics: [topic] }),
  async topics(admin) {
    const { topics } = await admin.fetchTopicMetadata();
    return Object.fromEntries(topics.map(({ name, partitions }) => [name, partitions.length]));
  },
  async setting(admin, { topic, name }) {
    const resources = [{ type: ConfigResourceTypes.TOPIC, name: topic, configNames: [name] }];
    return (await admin.describeConfigs({ resources })).resources[0].configEntries[0].configValue;
  },
  async offset_at(admin, { topic, timestamp }) {
    const offsets = await admin.fetchTopicOffsetsByTimestamp(topic, timestamp);
    return Number(offsets.find(({ partition }) => partition === 0).offset);
  },
  groups: async (admin) => (await admin.listGroups()).groups.map(({ groupId }) => groupId),
  async committed(admin, { group }) {
    const partitions = (await admin.fetchOffsets({ groupId: group })).flatMap((topic) => topic.partitions);
    return Object.fromEntries(partitions.map(({ partition, offset }) => [partition, Number(offset)]));
  },
};

function administer(kafka, request) {
  return using(kafka.admin(), (admin) => administration[request.do](admin, request));
}

async function serve() {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    const perform = { produce, consume, transact, open, stage, end }[request.do] ?? administer;
    const answer = await perform(connect(request), request).then(
      (result) => ({ result }),
      (error) => ({ error: error.message, code: error.code }),
    );
    console.log(JSON.stringify(answer));
  }
}

serve();
