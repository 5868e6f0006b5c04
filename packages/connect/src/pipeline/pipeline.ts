/** A pipeline whose settings are checked, and whose code is loaded. Nothing is connected yet. */
import { errorMessageOf } from '@relevo/base/errors';
import type { LogFields } from '@relevo/base/ports';
import { quoteForShell, shellOption } from '@relevo/base/shell-words';
import type { ClientLogger } from '@relevo/client';
import { loggerWithFields } from '@relevo/client/internal';
import { z } from 'zod';
import type { ConnectorContext, ConnectorFactory, Sink, Source } from '../connector.ts';
import { FatalError } from '../errors.ts';
import { settingDigestsOf } from '../targets/targets.ts';
import { isObject, stringifyJsonLosslessly } from '../values.ts';
import { SINK_KINDS, SOURCE_KINDS } from './kinds.ts';
import type { ConnectorKinds } from './kinds.ts';
import { SecretResolver } from './secrets.ts';
import type { Environment } from './secrets.ts';
import {
  parseConnectorSettings,
  countSetting,
  oneOrMoreSetting,
  timeoutSetting,
  topicNameSetting,
} from './settings.ts';
import { loadUserFunction } from './user-code.ts';
import type { Transform } from './user-code.ts';

interface Common {
  readonly name: string;
  /** The pipeline's name, plus the source's host if it has one. The group and internal topics are named after it. */
  readonly id: string;
  readonly kind: string;
  readonly transform: Transform | undefined;
  /** How long one call of the transform may take. Default: no limit. */
  readonly transformTimeoutMs?: number | undefined;
  /** How often the transform may fail for one record before `onError` applies. Default: once. */
  readonly transformAttempts?: number | undefined;
  /** The topic for refused records. Without one, a refused record stops the pipeline. */
  readonly deadLetterTopic: string | undefined;
  /** The failovers or restores, by timeline id, after which to continue even if records may be lost or repeated. */
  readonly acceptFork?: readonly string[] | undefined;
  /** The token of a change of its tables or topics, after which to continue from the stored positions. */
  readonly acceptChange?: string | undefined;
  /** The connector's settings, each as its name and a digest of its value. They show an edit of a custom connector. */
  readonly settingDigests?: readonly string[] | undefined;
  readonly logger: SecretRedactingLogger;
}

export interface SourcePipeline extends Common {
  readonly direction: 'source';
  readonly connector: Source;
  readonly topic: string | undefined;
  /** The partition count of the topics that the pipeline creates. Undefined means the cluster's default. */
  readonly partitions: number | undefined;
  /** The count of partitions that keys are spread over. Undefined means the count that the source first used. */
  readonly keyPartitions?: number | undefined;
  /** The registry schemas for keys and values, as SUBJECT@VERSION#MESSAGE. All three parts are optional. */
  readonly encode?: Readonly<Partial<Record<'key' | 'value', string>>> | undefined;
}

export interface SinkPipeline extends Common {
  readonly direction: 'sink';
  readonly connector: Sink;
  readonly topics: readonly string[];
  /** Where a new sink starts. Default: earliest, but a table's first copy stops if its log has lost its start. */
  readonly from?: 'earliest' | 'latest' | undefined;
  /** The parts of a record that are decoded to JSON if they carry a schema id. */
  readonly decode?: readonly ('key' | 'value')[] | undefined;
}

export type Pipeline = SourcePipeline | SinkPipeline;

export interface PipelineOptions {
  /** The variables that fill in `${NAME}` in the settings. Default: `process.env`. */
  readonly environment?: Environment;
  /** Where the pipeline logs. Default: `console`. */
  readonly logger?: ClientLogger;
}

/** A logger that redacts secrets. */
export interface SecretRedactingLogger extends ClientLogger {
  /** Returns an error's message and cause, with secrets redacted. */
  describe(error: unknown): string;
  /** The last warning or error. */
  lastProblem?: { readonly message: string; readonly atMs: number } | undefined;
}

const FILE_IN_COMMAND = /(?<=relevo connect \w+ )FILE\b/g;

const CONNECTOR = z.looseObject({ kind: z.string() });
const PART = z.enum(['key', 'value']);
const PARTS = z.union(
  [PART.transform((part) => [part]), z.array(PART)],
  'use value, key or [key, value]',
);
const ENCODE = z.union(
  [
    PARTS.transform((parts) => Object.fromEntries(parts.map((part) => [part, '']))),
    z.partialRecord(PART, z.string()),
  ],
  'use value, key, [key, value] or { value: SUBJECT }',
);
const COMMON = {
  name: z.string().regex(/^[a-z0-9][\w-]{0,47}$/i, 'use up to 48 letters, digits, "_" and "-"'),
  transform: z.string().optional(),
  transformTimeout: timeoutSetting.optional(),
  transformAttempts: countSetting.optional(),
  acceptFork: oneOrMoreSetting(z.string()).optional(),
  acceptChange: z.string().optional(),
  onError: z
    .union(
      [z.literal('stop'), z.strictObject({ deadLetterTopic: topicNameSetting })],
      'use stop, or { deadLetterTopic: NAME }',
    )
    .default('stop'),
};
const WITH_SOURCE = z.strictObject({
  ...COMMON,
  source: CONNECTOR,
  topic: topicNameSetting.optional(),
  partitions: countSetting.optional(),
  keyPartitions: countSetting.optional(),
  encode: ENCODE.optional(),
});
const WITH_SINK = z.strictObject({
  ...COMMON,
  sink: CONNECTOR,
  topics: oneOrMoreSetting(topicNameSetting),
  from: z.enum(['earliest', 'latest']).optional(),
  decode: PARTS.optional(),
});

/** Implements `createPipeline`. `api` is what custom connectors and transforms get when they import this package. */
export async function buildPipeline(
  document: unknown,
  { directory, file }: { readonly directory: string; readonly file?: string },
  { environment = process.env, logger = console }: PipelineOptions,
  api: object,
): Promise<Pipeline> {
  const secrets = new SecretResolver(environment, directory);
  try {
    if (!isObject(document) || 'source' in document === 'sink' in document)
      throw new FatalError(
        'a pipeline has either "source" or "sink"; put a line with --- between two pipelines',
      );
    const filled = secrets.substitute(document);
    const settings =
      'source' in document
        ? parseConnectorSettings(WITH_SOURCE, filled)
        : parseConnectorSettings(WITH_SINK, filled);
    const { name, transform, transformTimeout, transformAttempts, onError } = settings;
    if (!transform && (transformTimeout ?? transformAttempts) !== undefined)
      throw new FatalError(
        'transformTimeout and transformAttempts need "transform"; name one, or remove them',
      );
    let id = name;
    const shown = (text: string): string => withFile(secrets.redact(text), file, id);
    const context = {
      name,
      directory,
      logger: redacting(loggerWithFields(logger, { pipeline: name }), shown),
      encodesKeys: 'source' in settings && settings.encode?.key !== undefined,
    };
    const common = {
      name,
      transformTimeoutMs: transformTimeout,
      transformAttempts,
      acceptFork: settings.acceptFork,
      acceptChange: settings.acceptChange,
      settingDigests: settingDigestsOf(
        'source' in settings ? settings.source : settings.sink,
        secrets.maskPasswords,
      ),
      logger: context.logger,
      deadLetterTopic: onError === 'stop' ? undefined : onError.deadLetterTopic,
      transform: transform
        ? ((await loadUserFunction(transform, directory, api)) as Transform)
        : undefined,
    };
    if ('source' in settings) {
      const { source, topic, partitions, encode } = settings;
      if ((topic ?? name) === common.deadLetterTopic)
        throw new FatalError(
          'dead letters would mix with its records; choose another deadLetterTopic',
        );
      const connector = await connectorOf(SOURCE_KINDS, source, context, ['read'], api);
      if (connector.host !== undefined) id = `${name}.${connector.host}`;
      return {
        ...common,
        direction: 'source',
        kind: source.kind,
        id,
        connector,
        topic,
        partitions,
        keyPartitions: settings.keyPartitions,
        encode,
      };
    }
    const { sink, topics, from, decode } = settings;
    if (topics.includes(common.deadLetterTopic ?? ''))
      throw new FatalError('it would read its own dead letters; choose another deadLetterTopic');
    const connector = await connectorOf(SINK_KINDS, sink, context, ['convert', 'open'], api);
    return {
      ...common,
      direction: 'sink',
      kind: sink.kind,
      id,
      connector,
      topics,
      from,
      decode,
    };
  } catch (error) {
    throw new FatalError(secrets.redact(errorMessageOf(error)));
  }
}

async function connectorOf<Made extends Source | Sink>(
  kinds: ConnectorKinds<Made>,
  { kind, ...settings }: z.infer<typeof CONNECTOR>,
  context: ConnectorContext,
  methods: readonly (keyof Made & string)[],
  api: object,
): Promise<Made> {
  const create = kind.includes('.')
    ? ((await loadUserFunction(kind, context.directory, api)) as ConnectorFactory<Made>)
    : (await kinds.get(kind)?.())?.create;
  if (create === undefined)
    throw new FatalError(
      `there is no kind "${kind}"; use ${[...kinds.keys()].join(', ')}, or a file such as ./own.ts`,
    );
  const made = await create(settings, context);
  if (methods.every((name) => typeof made?.[name] === 'function')) return made;
  throw new FatalError(`${kind} must return an object with ${methods.join(' and ')}`);
}

/** Fills in FILE in the commands that a message names, so that they run as printed. Connectors do not know their file. */
const withFile = (text: string, file: string | undefined, id: string): string =>
  file === undefined
    ? text
    : text.replace(FILE_IN_COMMAND, () => `${quoteForShell(file)} ${shellOption('pipeline', id)}`);

function redacting(logger: ClientLogger, redact: (text: string) => string): SecretRedactingLogger {
  const write =
    (level: 'debug' | 'info' | 'warn' | 'error') =>
    (event: string, fields: LogFields = {}): void => {
      const safe = Object.entries(fields).map(([name, value]) => {
        if (typeof value === 'number') return [name, value] as const;
        return [
          name,
          redact(
            value instanceof Error || typeof value !== 'object'
              ? reasonOf(value)
              : stringifyJsonLosslessly(value),
          ),
        ] as const;
      });
      logger[level](redact(event), Object.fromEntries(safe));
      if (level === 'debug' || level === 'info') return;
      const message = [redact(event), ...safe.map(([name, value]) => `${name}: ${value}`)].join(
        '; ',
      );
      made.lastProblem = { message, atMs: Date.now() };
    };
  const made: SecretRedactingLogger = {
    debug: write('debug'),
    info: write('info'),
    warn: write('warn'),
    error: write('error'),
    describe: (error) => redact(reasonOf(error)),
  };
  return made;
}

/** An error's message with its cause. `fetch` says only "fetch failed", and a connection's AggregateError nothing. */
function reasonOf(error: unknown): string {
  const inner: unknown =
    error instanceof AggregateError ? error.errors[0] : error instanceof TypeError && error.cause;
  return [errorMessageOf(error), inner ? reasonOf(inner) : ''].filter(Boolean).join(': ');
}
