/** A cluster and a directory for the pipelines of one test file. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { createPipeline, runPipeline } from '@relevo/connect';
import { readTopic } from '@relevo/connect/verify';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { until } from '../../lib/wait.ts';

export function connectStage(settings = {}) {
  let cluster;
  const lines: string[] = [];
  const log = (event, fields) => void lines.push(`${event} ${JSON.stringify(fields)}`);
  const logger = { debug: log, info: log, warn: log, error: log };
  const stage = {
    relevo: undefined as unknown as Relevo,
    get bootstrap() {
      return cluster.bootstrap;
    },
    get kafkaBootstrap() {
      return cluster.kafkaBootstrap;
    },
    directory: mkdtempSync(join(tmpdir(), 'relevo-connect-')),
    /** What the pipelines have logged. */
    lines,
    pipeline: (document) => createPipeline(document, stage.directory, { logger }),

    /** Runs a worker until `stop`, or the end of the test. */
    async start(document) {
      const stopping = new AbortController();
      const statuses = [];
      const ended = runPipeline(stage.relevo, await stage.pipeline(document), {
        signal: stopping.signal,
        onStatus: (status) => statuses.push(status),
      });
      const settled = ended.catch(() => undefined);
      onTestFinished(() => (stopping.abort(), settled));
      return { ended, statuses, stop: () => (stopping.abort(), ended) };
    },

    /** Runs the command at the end of an error's message. */
    async follow({ message }) {
      const env = { RELEVO_BOOTSTRAP: cluster.bootstrap.join(',') };
      const outcome = await command(message.split('run: relevo ')[1].split(' '), { env });
      expect(outcome).toMatchObject({ exitCode: 0 });
    },

    async write(topic, records, partitions = 1) {
      await stage.relevo.admin.createTopic({ topic, partitions, ifNotExists: true });
      const producer = stage.relevo.producer();
      await producer.send(records.map((record) => ({ topic, ...record })));
      await producer.close();
    },

    /** All committed records, partition by partition, as soon as there are at least `count`. */
    read: (topic, count = 0) =>
      until(`${count} records in ${topic}`, async () => {
        const topics = await stage.relevo.admin.listTopics();
        if (!topics.some((each) => each.topic === topic)) return false;
        const batches = [];
        for await (const batch of readTopic(stage.relevo, topic, AbortSignal.timeout(60_000)))
          batches.push(batch);
        const records = batches.flat();
        return records.length >= count && records;
      }),
  };
  beforeAll(async () => {
    cluster = await startCluster({ brokers: 1, settings });
    stage.relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  });
  afterAll(async () => {
    await stage.relevo?.close();
    await cluster?.stop();
    rmSync(stage.directory, { recursive: true });
  });
  return stage;
}
