// KafkaJS in the roles that ../README.md describes. It has only the classic group protocol.
"use strict";

const fs = require("fs");
const zstd = require("@bokuweb/zstd-wasm");
const { CompressionCodecs, CompressionTypes, Kafka, Partitioners } = require("kafkajs");
const snappy = require("kafkajs-snappy");
const lz4 = require("lz4js");

const PARTITIONS = 3;
const PACE_MS = 100;
// In the order of their numbers in a record batch.
const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"];

const [brokers, role, topic, group, , stop] = process.argv.slice(2);
// By default it gives up before an election is over.
const retry = { retries: 100, maxRetryTime: 500 };
const logCreator = () => (entry) => console.error("%j", entry.log);
const kafka = new Kafka({ brokers: brokers.split(","), logCreator, ...login(process.env.KAFKA_LOGIN) });

function login(path) {
  if (!path) return {};
  const settings = JSON.parse(fs.readFileSync(path));
  const [mechanism, username, password] = ["mechanism", "username", "password"].map((key) => settings[`sasl.${key}`]);
  return {
    ssl: { ca: settings["ssl.ca.pem"], cert: settings["ssl.certificate.pem"], key: settings["ssl.key.pem"] },
    sasl: mechanism && { mechanism, username, password, oauthBearerProvider: async () => ({ value: password }) },
  };
}

const running = () => !fs.existsSync(stop);
const pause = () => new Promise((resolve) => setTimeout(resolve, PACE_MS));

// lz4js marks its blocks as linked, which brokers refuse. Up to 4 MiB there is only one, so the mark can be changed.
function compressLz4(bytes) {
  const frame = lz4.compress(bytes);
  frame.set([0x60, 0x70, 0x73], 4); // Independent blocks, of 4 MiB; the checksum of both.
  return frame;
}

// KafkaJS itself has only gzip.
async function addCodecs() {
  await zstd.init();
  const codec = (library) => () => ({
    compress: (encoder) => Buffer.from(library.compress(encoder.buffer)),
    decompress: (bytes) => Buffer.from(library.decompress(bytes)),
  });
  CompressionCodecs[CompressionTypes.Snappy] = snappy;
  CompressionCodecs[CompressionTypes.LZ4] = codec({ compress: compressLz4, decompress: lz4.decompress });
  CompressionCodecs[CompressionTypes.ZSTD] = codec(zstd);
}

async function withProducer(settings, use) {
  const createPartitioner = Partitioners.DefaultPartitioner;
  const producer = kafka.producer({ idempotent: true, createPartitioner, retry, ...settings });
  try {
    await producer.connect();
    await use(producer);
  } finally {
    await producer.disconnect();
  }
}

// Passes each batch to `handle` while `goesOn()`. A member that joins again starts at the committed offsets, so records
// that it has handled are left out.
async function asMember({ autoCommit, goesOn }, handle) {
  const consumer = kafka.consumer({ groupId: group, maxWaitTimeInMs: PACE_MS, sessionTimeout: 10000 });
  const next = Array(PARTITIONS).fill(0);
  let failure;
  const eachBatch = async ({ batch: { partition, messages } }) => {
    const records = messages.filter((record) => Number(record.offset) >= next[partition]);
    if (failure || records.length === 0) return;
    next[partition] = Number(records[records.length - 1].offset) + 1;
    await handle(records, partition, next[partition]).catch((error) => (failure = error));
  };
  try {
    await consumer.connect();
    await consumer.subscribe({ topics: [topic], fromBeginning: true });
    await consumer.run({ autoCommit, eachBatch });
    while (goesOn() && !failure) await pause();
  } finally {
    await consumer.disconnect();
  }
  if (failure) throw failure;
}

async function produce() {
  await withProducer({}, async (producer) => {
    for (let count = 0; running(); await pause()) {
      for (let partition = 0; partition < PARTITIONS; partition++) {
        await producer.send({ topic, messages: [{ partition, value: String(count++) }] });
      }
      console.log(String(count));
    }
  });
}

async function consume() {
  await asMember({ autoCommit: true, goesOn: running }, async (records) => {
    records.forEach((record) => console.log(String(record.value)));
  });
}

async function copyUntilError(producer) {
  let transactions = 0;
  // The first transaction ends that of the previous producer, which must happen before offsets are fetched.
  let transaction = await producer.transaction();
  await asMember({ autoCommit: false, goesOn: running }, async (records, partition, next) => {
    const topics = [{ topic, partitions: [{ partition, offset: String(next) }] }];
    for (let done = false; !done; transaction = await producer.transaction()) {
      await transaction.send({ topic: `${topic}-copy`, messages: records.map(({ value }) => ({ partition, value })) });
      await transaction.sendOffsets({ consumerGroupId: group, topics });
      done = transactions++ % 3 !== 0;
      await (done ? transaction.commit() : transaction.abort());
    }
  });
}

async function copy() {
  for (; running(); await pause()) {
    await withProducer({ transactionalId: group }, copyUntilError).catch(console.error);
  }
}

async function write() {
  await addCodecs();
  await withProducer({}, async (producer) => {
    for (const [compression, codec] of CODECS.entries()) {
      const messages = Array.from({ length: 8 }, (_, at) => ({
        partition: 0,
        key: `${group}-${codec}-${at % 4}`,
        value: `${at},`.repeat(12000),
        headers: { codec },
      }));
      await producer.send({ topic, compression, messages });
    }
  });
}

async function read() {
  await addCodecs();
  let ended = false;
  await asMember({ autoCommit: false, goesOn: () => !ended }, async (records) => {
    for (const { offset, key, headers, value } of records) {
      if (ended) return;
      console.log(`${offset} ${key} codec=${headers.codec} ${value === null ? "NULL" : value}`);
      ended = String(key) === "end";
    }
  });
}

({ produce, consume, copy, write, read })[role]().catch((error) => {
  console.error(error);
  process.exit(1);
});
