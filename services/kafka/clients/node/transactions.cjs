// A transactional client of the fault suite, with KafkaJS. README.md describes the commands.
// It must be the only worker of its group, because KafkaJS sends a transaction's offsets without the group's generation.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

const POLL_PAUSE_MS = 100;
const MAX_POLL_RECORDS = 64;

function connect({ KAFKA_BROKERS, KAFKA_CA, KAFKA_USER, KAFKA_TOKEN_FILE }) {
  return new Kafka({
    brokers: KAFKA_BROKERS.split(","),
    connectionTimeout: 4000,
    logLevel: logLevel.WARN,
    logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
    ...(KAFKA_CA && {
      ssl: { ca: readFileSync(KAFKA_CA) },
      sasl: { mechanism: "plain", username: KAFKA_USER, password: readFileSync(KAFKA_TOKEN_FILE, "utf8").trim() },
    }),
  });
}

// Each public method is a command.
class Session {
  #kafka = connect(process.env);
  #topic;
  #group;
  #producer;
  #transaction;
  #consumer;
  #crash;
  // The input that was received and is not committed. The current transaction has the first records of it.
  #pending = [];
  #inputs = [];
  // By partition. After a rebalance, the consumer delivers the pending input again.
  #nextOffsets = new Map();

  async open({ log, group, id, timeout_ms }) {
    this.#topic = log;
    this.#group = group;
    this.#producer = this.#kafka.producer({
      transactionalId: id,
      transactionTimeout: timeout_ms,
      idempotent: true,
      maxInFlightRequests: 1,
      createPartitioner: Partitioners.DefaultPartitioner,
    });
    await this.#producer.connect();
    // KafkaJS fences earlier producers when it begins its first transaction.
    this.#transaction = await this.#producer.transaction();
  }

  async #join() {
    const timeouts = { sessionTimeout: 6000, rebalanceTimeout: 10_000, heartbeatInterval: 500, maxWaitTimeInMs: 500 };
    this.#consumer = this.#kafka.consumer({ groupId: this.#group, ...timeouts });
    this.#consumer.on(this.#consumer.events.CRASH, (event) => (this.#crash = event.payload.error));
    await this.#consumer.connect();
    await this.#consumer.subscribe({ topic: this.#topic, fromBeginning: true });
    const eachMessage = async ({ partition, message }) => this.#receive(partition, Number(message.offset));
    await this.#consumer.run({ autoCommit: false, eachMessage });
  }

  #receive(partition, offset) {
    if (offset < (this.#nextOffsets.get(partition) ?? 0)) return;
    this.#nextOffsets.set(partition, offset + 1);
    this.#pending.push({ partition, offset });
  }

  async poll() {
    if (!this.#consumer) await this.#join();
    if (this.#crash) throw this.#crash;
    if (this.#pending.length === 0) await sleep(POLL_PAUSE_MS);
    this.#inputs = this.#pending.slice(0, MAX_POLL_RECORDS);
    return this.#inputs;
  }

  // Each call sends to one partition. KafkaJS retries by broker, which is unsafe if one of several partitions moves.
  async stage({ logs, records }) {
    this.#transaction ??= await this.#producer.transaction();
    const offsets = records.map(() => -1);
    for (const log of new Set(logs)) {
      const [topic, partition = 0] = log.split("/");
      const values = records.filter((_, position) => logs[position] === log);
      const messages = values.map((value) => ({ partition: Number(partition), value }));
      const [{ baseOffset }] = await this.#transaction.send({ topic, messages });
      offsets[logs.indexOf(log)] = Number(baseOffset);
    }
    return offsets;
  }

  async end({ commit }) {
    const transaction = this.#transaction;
    this.#transaction = undefined;
    if (!commit) {
      await transaction.abort();
      return false;
    }
    const last = new Map(this.#inputs.map(({ partition, offset }) => [partition, offset]));
    const partitions = [...last].map(([partition, offset]) => ({ partition, offset: `${offset + 1}` }));
    await transaction.sendOffsets({ consumerGroupId: this.#group, topics: [{ topic: this.#topic, partitions }] });
    await transaction.commit();
    this.#pending.splice(0, this.#inputs.length);
    return true;
  }

  // The producer keeps its epoch.
  async reconnect() {
    await this.#producer.disconnect();
    await this.#producer.connect();
  }

  async leave() {
    await this.#consumer?.disconnect();
  }
}

async function serve(session) {
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line);
    try {
      const result = await session[command.do](command);
      console.log(JSON.stringify({ ok: result ?? null }));
    } catch (error) {
      console.error(`${command.do}: ${error}`);
      console.log(JSON.stringify({ error: { kind: error.message, code: error.code } }));
    }
  }
  process.exit();
}

serve(new Session());
