/** Tests what a pipeline needs, and sends a few records through its transform. Writes nothing. */
import { once } from 'node:events';
import { isTopicName } from '@relevo/base/topic-name';
import type { Relevo, RightPattern } from '@relevo/client';
import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_POSITIONS_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import type { SinkRecord } from './connector.ts';
import { RefusedError, isFatalConnectorError } from './errors.ts';
import type { Pipeline, SinkPipeline, SourcePipeline } from './pipeline/pipeline.ts';
import type { PipelineKeyOrValue } from './pipeline/user-code.ts';
import { bufferOf, decodeUtf8IfValid } from './values.ts';
import { readSourceConnectorPositions } from './read-positions.ts';
import { readTopic } from './read-topic.ts';
import {
  WORKER_STANDBY_MESSAGE,
  statusTopicReadDeniedWarning,
  inspectSinkDatabase,
  readPipelineState,
  reviewPipelineTargets,
} from './targets/review.ts';
import { RecordConverter } from './worker/conversion.ts';
import { SourceRecordSchemaEncoder } from './worker/schemas.ts';
import { withRecordDefaults } from './worker/source-record-preparer.ts';
import { PipelineTransformer } from './worker/transformer.ts';

const STEP_MS = 60_000;

export interface Checked {
  readonly ok: boolean;
  readonly findings: readonly {
    readonly level: 'ok' | 'warning' | 'failed';
    readonly text: string;
  }[];
  /** The sampled records after the transform. Bytes that are not text are shown as `base64:…`. */
  readonly sample: readonly {
    readonly topic: string;
    readonly key: string | null;
    readonly value: string | null;
  }[];
  /** The rights that the pipeline needs in Relevo and that its user lacks. */
  readonly missingRights?: { readonly user: string; readonly rights: readonly RightPattern[] };
}

/** Tests a pipeline on `sample` records without writing anything, and then closes its connector. */
export async function checkPipeline(
  relevo: Relevo,
  pipeline: Pipeline,
  { sample: count = 3 }: { readonly sample?: number } = {},
): Promise<Checked> {
  const check = new PipelineCheck(relevo, pipeline);
  const isReached = await check.step(async (signal) => {
    const found = await (pipeline.direction === 'source'
      ? pipeline.connector.check?.(signal, await check.readSourcePositions(signal))
      : pipeline.connector.check?.(signal));
    if (found === undefined) check.note('warning', `${pipeline.kind} has no check of its own`);
    for (const each of found ?? [])
      if (typeof each === 'string') check.note('ok', each);
      else check.note('warning', each.warning);
    return true;
  });
  await check.step((signal) => check.compareTargets(isReached === true, signal));
  if (count > 0 && isReached)
    await check.step((signal) =>
      pipeline.direction === 'sink'
        ? check.sampleSink(pipeline, count, signal)
        : check.sampleSource(pipeline, count, signal),
    );
  const missingRights = await check.step(() => check.findMissingRights());
  await check.step(async () => pipeline.connector.close?.());
  const { findings, sample } = check;
  const ok = findings.every(({ level }) => level !== 'failed');
  return { ok, findings, sample, ...(missingRights && { missingRights }) };
}

class PipelineCheck {
  readonly findings: Checked['findings'][number][] = [];
  readonly sample: Checked['sample'][number][] = [];
  readonly #relevo: Relevo;
  readonly #pipeline: Pipeline;

  constructor(relevo: Relevo, pipeline: Pipeline) {
    this.#relevo = relevo;
    this.#pipeline = pipeline;
  }

  note(level: Checked['findings'][number]['level'], what: unknown): undefined {
    this.findings.push({ level, text: this.#pipeline.logger.describe(what) });
  }

  step<Result>(run: (signal: AbortSignal) => Promise<Result>): Promise<Result | undefined> {
    const signal = AbortSignal.timeout(STEP_MS);
    // The user's code may ignore the signal, so do not wait for it.
    const late = once(signal, 'abort').then(() => {
      throw new Error(`the connector or the transform has not returned in ${STEP_MS / 1000} s`);
    });
    return Promise.race([run(signal), late]).catch((error: unknown) => this.note('failed', error));
  }

  /** Reads the source's committed positions. A failure is only a warning, so the rest of the check still runs. */
  async readSourcePositions(signal: AbortSignal): Promise<Map<string, unknown> | undefined> {
    const { id } = this.#pipeline;
    try {
      if (!(await this.#topics()).has(id + PIPELINE_POSITIONS_SUFFIX)) return new Map();
      return await readSourceConnectorPositions(this.#relevo, id, signal);
    } catch (error) {
      return this.note(
        'warning',
        `its positions were not checked: ${this.#pipeline.logger.describe(error)}`,
      );
    }
  }

  /** Compares the targets with those of the positions. If they cannot be looked up, that is only a warning. */
  async compareTargets(isReached: boolean, signal: AbortSignal): Promise<void> {
    const pipeline = this.#pipeline;
    const known = await readPipelineState(this.#relevo, pipeline, signal).catch((error: unknown) =>
      this.note('warning', `its targets were not checked: ${pipeline.logger.describe(error)}`),
    );
    if (known === undefined) return;
    const found = isReached ? await inspectSinkDatabase(pipeline, signal) : undefined;
    const { refusal, warning, mustStandBy } = reviewPipelineTargets(pipeline, known, found);
    if (refusal !== undefined) return this.note('failed', refusal);
    if (warning !== undefined) this.note('warning', warning);
    if (mustStandBy) this.note('warning', WORKER_STANDBY_MESSAGE);
    if (known.isHidden) this.note('warning', statusTopicReadDeniedWarning(pipeline));
  }

  async sampleSource(pipeline: SourcePipeline, count: number, signal: AbortSignal): Promise<void> {
    const [{ connector }, transformer] = [pipeline, PipelineTransformer.of(pipeline, signal)];
    const results = [];
    for (const record of (await connector.sample?.(count, signal)) ?? []) {
      try {
        const given = withRecordDefaults(pipeline, record, Date.now());
        const result = transformer === undefined ? given : await transformer.run(given);
        if (result === undefined) this.note('ok', 'the transform drops a record');
        else if (isTopicName(result.topic)) results.push(result);
        else throw new Error(`${JSON.stringify(result.topic)} is not a topic name`);
      } catch (error) {
        if (transformer?.isInterruption(error)) throw error;
        this.#noteRefusedRecord(error);
      }
    }
    const encoder = new SourceRecordSchemaEncoder(pipeline, this.#relevo.admin);
    for (const result of results) {
      this.#show(result);
      const encoded = encoder.cached(result, results) ?? (await encoder.load(result, results));
      if (encoded instanceof RefusedError) this.#noteRefusedRecord(encoded);
    }
  }

  async sampleSink(pipeline: SinkPipeline, count: number, signal: AbortSignal): Promise<void> {
    const existing = await this.#topics();
    const records: SinkRecord[] = [];
    for (const topic of pipeline.topics.filter((each) => existing.has(each)))
      for await (const batch of readTopic(this.#relevo, topic, signal))
        if (records.push(...batch.slice(0, count - records.length)) === count) break;
    const convert = (record: SinkRecord): unknown => {
      this.#show(record);
      return pipeline.connector.convert(record);
    };
    const watched = { ...pipeline, connector: { ...pipeline.connector, convert } };
    const converter = new RecordConverter(this.#relevo, watched, signal);
    for (const record of records) {
      const noted = this.findings.length;
      const rows = await converter.convert([record], (_, error) => this.#noteRefusedRecord(error));
      for (const { row } of rows.filter((each) => !converter.isTruncation(each)))
        await pipeline.connector
          .checkRow?.(row, signal)
          .catch((error: unknown) => this.#noteRefusedRecord(error));
      if (rows.length === 0 && this.findings.length === noted)
        this.note('ok', 'the transform drops a record');
    }
  }

  /** Finds the permissions that the pipeline needs in Relevo, but that its user does not have. */
  async findMissingRights(): Promise<Checked['missingRights']> {
    const pipeline = this.#pipeline;
    const { id, deadLetterTopic } = pipeline;
    const existing = await this.#topics();
    const consume =
      pipeline.direction === 'sink' ? pipeline.topics : [id + PIPELINE_POSITIONS_SUFFIX];
    const outputs =
      pipeline.direction === 'sink'
        ? []
        : [...consume, pipeline.topic, ...this.sample.map(({ topic }) => topic)];
    const status = id + PIPELINE_STATUS_TOPIC_SUFFIX;
    const produce = [...new Set([status, deadLetterTopic, ...outputs])].filter(
      (topic) => topic !== undefined,
    );
    for (const topic of consume.filter((each) => !existing.has(each) && !produce.includes(each)))
      this.note('warning', `the topic "${topic}" does not exist yet, or you may not see it`);
    const group = id + PIPELINE_GROUP_SUFFIX;
    const { user, mode, rights } = await this.#relevo.admin.security.why({
      consume: [...consume, status],
      produce,
      group,
      transact: `${group}.*`,
      rights: produce
        .filter((name) => !existing.has(name))
        .map((name) => ({ action: 'create', type: 'topic', name })),
    });
    if (mode !== 'enforce') return this.note('ok', 'Relevo answers, and does not enforce rights');
    if (pipeline.direction === 'source' && pipeline.topic === undefined)
      this.note('warning', 'of the topics that it writes, only those of the sample were checked');
    const missing = rights.filter(({ allowed }) => !allowed);
    if (missing.length === 0)
      return this.note('ok', `${user} has the rights that it needs in Relevo`);
    const isDenied = missing.some(({ rule }) => rule !== undefined);
    // A worker runs without reading its status topic, but cannot compare its targets then.
    const canRun = missing.every(({ action, name }) => action === 'read' && name === status);
    this.note(
      canRun ? 'warning' : 'failed',
      `${user} lacks rights in Relevo${isDenied ? ', and a rule denies some: see "relevo acl list"' : ''}`,
    );
    return {
      user,
      rights: missing.map(({ action, type, name, prefixed }) => ({ action, type, name, prefixed })),
    };
  }

  async #topics(): Promise<Set<string>> {
    return new Set((await this.#relevo.admin.listTopics()).map(({ topic }) => topic));
  }

  #show({
    topic,
    key,
    value,
  }: {
    topic: string;
    key: PipelineKeyOrValue;
    value: PipelineKeyOrValue;
  }): void {
    const text = (data: PipelineKeyOrValue): string | null =>
      data === null
        ? null
        : this.#pipeline.logger.describe(
            decodeUtf8IfValid(bufferOf(data)) ?? `base64:${bufferOf(data).toString('base64')}`,
          );
    this.sample.push({ topic, key: text(key), value: text(value) });
  }

  #noteRefusedRecord(error: unknown): void {
    const { deadLetterTopic, logger } = this.#pipeline;
    const why = logger.describe(error);
    if (deadLetterTopic === undefined || isFatalConnectorError(error))
      this.note('failed', `a record would stop the pipeline: ${why}`);
    else this.note('warning', `a record would go to "${deadLetterTopic}": ${why}`);
  }
}
