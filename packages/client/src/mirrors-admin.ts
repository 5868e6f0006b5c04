/** `admin.mirrors`: copies of the topics of another cluster, with the same offsets. */
import { assert } from '@relevo/base/assert';
import { RpcError } from '@relevo/base/ports';
import type { Method } from '@relevo/base/ports';
import { retryWhileTransient } from '@relevo/domain/transient-errors';
import * as wire from '@relevo/rpc/gen/client/mirrors';
import { AnyBrokerCallFailure } from '@relevo/client-connection/any-available-broker-caller';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import {
  RelevoError,
  toRelevoError,
  callbackError,
  isRetriable,
} from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import { checkFunction, checkOptionNames, checkedString } from '@relevo/client-connection/options';
import {
  withTimeoutAndSignal,
  pollUntilDone,
  sleepUnlessAborted,
} from '@relevo/client-connection/waiting';
import { ADMIN_CALL_TIMEOUT_MS } from './admin-rpc-caller.ts';
import type { AdminRpcCaller } from './admin-rpc-caller.ts';
import { checkAdminCallOptions } from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';

type WithTls<Part> = Partial<Omit<Part, 'tls'>> & {
  readonly tls?: Partial<wire.MirrorTls> | undefined;
};

/** A new mirror needs `source.bootstrap` and `options.topics`. It copies a Relevo source's schemas, unless `registry` is `{}`. */
export interface MirrorDefinition {
  readonly source?: WithTls<wire.MirrorSource> | undefined;
  readonly registry?: WithTls<wire.MirrorRegistry> | undefined;
  readonly options?: Partial<wire.MirrorOptions> | undefined;
}

type Options<Request> = AdminCallOptions & Partial<Omit<Request, 'name' | 'definition'>>;
type Watched<Request, Step> = Options<Request> & { readonly onProgress?: (step: Step) => void };

interface Deps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
}

const methods = wire.MirrorsService;
/** The default timeout for changing a mirror. A broker may take two minutes to inspect the source cluster. */
const WORK_MS = 150_000;
/** How long calls wait out transient problems: enough to notice a dead broker, and to elect new leaders. */
const PASSING_MS = 15_000;
const VERIFY_ATTEMPTS_MAX = 5;
/** `verify` starts over if the broker sends no progress report for this long. Normally one arrives every second. */
const VERIFY_SILENCE_MS = 60_000;

/**
 * `timeoutMs` limits each request of a call: by default 150 s for changes, and no limit for
 * `verify` or the wait for a promotion. Transient problems, such as a leader change, are retried
 * for 15 s. Calls reject with MIRROR_NOT_FOUND, MIRROR_SOURCE_FAILED, or POLICY_VIOLATION if a
 * precondition fails.
 */
export class MirrorsAdmin {
  readonly #calls: AdminRpcCaller;
  readonly #deps: Deps;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller, deps: Deps) {
    this.#calls = calls;
    this.#deps = deps;
  }

  /** Checks the source cluster and starts mirroring it. With `validateOnly`, it only returns the plan. */
  async create(
    name: string,
    definition: MirrorDefinition,
    options: Options<wire.CreateMirrorRequest> = {},
  ): Promise<wire.MirrorPlan> {
    const request = {
      ...requestOf('create', name, options, { validateOnly: false }),
      definition: definitionOf(definition),
    };
    return this.#call(methods.createMirror, request, `creating mirror "${name}"`, options);
  }

  /**
   * Replaces a mirror's `source`, `registry` or `options`, each as a whole, including credentials.
   * `registry: {}` removes the schema registry from the mirror.
   */
  async alter(
    name: string,
    parts: MirrorDefinition,
    options: AdminCallOptions = {},
  ): Promise<wire.MirrorPlan> {
    return this.#alter('alter', name, { definition: definitionOf(parts) }, options);
  }

  async pause(name: string, options: AdminCallOptions = {}): Promise<void> {
    await this.#alter('pause', name, { isPaused: true }, options);
  }

  async resume(name: string, options: AdminCallOptions = {}): Promise<void> {
    await this.#alter('resume', name, { isPaused: false }, options);
  }

  /** Describes all mirrors, without their partitions. */
  async list(options: AdminCallOptions = {}): Promise<readonly wire.MirrorStatus[]> {
    checkAdminCallOptions('call of mirrors.list', options);
    return this.#describe({ name: '', asksSource: false }, 'listing the mirrors', options);
  }

  async status(name: string, options: AdminCallOptions = {}): Promise<wire.MirrorStatus> {
    checkAdminCallOptions('call of mirrors.status', options);
    return this.#status(name, false, options);
  }

  async #status(
    name: string,
    asksSource: boolean,
    options: AdminCallOptions,
  ): Promise<wire.MirrorStatus> {
    const [status] = await this.#describe(
      { name: checkedString('name', name), asksSource },
      `describing mirror "${name}"`,
      options,
    );
    assert(status !== undefined, 'the answer has the mirror');
    return status;
  }

  /** Like `status`, but first waits for transient problems to pass. Use it to judge a mirror's health. */
  async settledStatus(name: string, options: AdminCallOptions = {}): Promise<wire.MirrorStatus> {
    checkAdminCallOptions('call of mirrors.settledStatus', options);
    return this.#retryWhileTransient(
      options,
      () => this.#status(name, true, options),
      ({ problems, topics }) => [...problems, ...topics.map(({ problem }) => problem)],
    );
  }

  /**
   * Compares the mirrored records with the source; see `difference` and `lag` in each result. If
   * the comparing broker fails, another starts over, so `onProgress` may report a partition twice.
   */
  async verify(
    name: string,
    options: Watched<wire.VerifyMirrorRequest, wire.VerifiedPartition> = {},
  ): Promise<readonly wire.VerifiedPartition[]> {
    const request = requestOf('verify', name, options, { topics: [] }, { onProgress: true });
    return this.#retryWhileTransient(options, () => this.#verify(request, options));
  }

  async #verify(
    request: wire.VerifyMirrorRequest,
    options: Watched<object, wire.VerifiedPartition>,
  ): Promise<readonly wire.VerifiedPartition[]> {
    const { name } = request;
    for (let attempt = 1; ; attempt++) {
      const done: wire.VerifiedPartition[] = [];
      const error = await this.#verifyOnce(request, options, done);
      if (error === undefined) return done;
      if (isRetriable(error) && attempt < VERIFY_ATTEMPTS_MAX) continue;
      const one = done.find(({ difference }) => difference !== '');
      const found = one
        ? ` has found a difference (${one.topic}-${one.partition}: ${one.difference}), and then failed`
        : '';
      throw toRelevoError(`verifying mirror "${name}"${found}`, error);
    }
  }

  /**
   * Runs one verification attempt, and appends each finished partition to `done`. Returns the
   * stream's error, if any.
   */
  async #verifyOnce(
    request: wire.VerifyMirrorRequest,
    options: Watched<object, wire.VerifiedPartition>,
    done: wire.VerifiedPartition[],
  ): Promise<RpcError | undefined> {
    const { metadata, connections, ports } = this.#deps;
    const [{ name }, { timeoutMs = Infinity, signal }] = [request, options];
    const what = `verifying mirror "${name}"`;
    // First find a broker that is up and reaches the controller, then open the stream to it.
    const probe = {
      what,
      timeoutMs: Math.min(timeoutMs, ADMIN_CALL_TIMEOUT_MS),
      attemptMs: 5_000,
      signal,
    };
    const { address } = await metadata.anyBroker
      .attempt(methods.describeMirrors, { name, asksSource: false }, probe)
      .catch((thrown: unknown) => {
        throw toRelevoError(what, thrown instanceof AnyBrokerCallFailure ? thrown.error : thrown);
      });
    const end = Promise.withResolvers<RpcError | undefined>();
    const onSilence = (): void =>
      end.resolve(new RpcError('DEADLINE_EXCEEDED', `${address} no longer answers`));
    let silence = ports.timers.after(VERIFY_SILENCE_MS, onSilence);
    const stream = connections.channel(address).subscribe(methods.verifyMirror, request, {
      onMessage: (partition) => {
        silence.cancel();
        silence = ports.timers.after(VERIFY_SILENCE_MS, onSilence);
        if (partition.isDone) done.push(partition);
        try {
          options.onProgress?.(partition);
        } catch (error) {
          end.reject(callbackError('onProgress', error));
        }
      },
      onEnd: (error) => end.resolve(error),
    });
    const onTimeout = (): Error =>
      new RelevoError('TIMED_OUT', `${what} took over ${timeoutMs} ms`);
    return withTimeoutAndSignal(end, {
      timers: ports.timers,
      timeoutMs,
      onTimeout,
      signal,
    }).finally(() => {
      stream.cancel(new RpcError('CANCELLED', 'the caller has left'));
      silence.cancel();
    });
  }

  /** Ends the mirroring of topics once they are fully copied, and makes them writable. A dry run without `execute`. */
  async promote(
    name: string,
    options: Watched<wire.PromoteMirrorRequest, wire.MirrorStatus> = {},
  ): Promise<wire.MirrorPlan> {
    const defaults = { topics: [], execute: false, quietMs: 0, withoutSchemas: false };
    const request = requestOf('promote', name, options, defaults, { onProgress: true });
    const plan = await this.#call(
      methods.promoteMirror,
      request,
      `promoting mirror "${name}"`,
      options,
    );
    return request.execute ? this.#untilWritable(name, plan, options) : plan;
  }

  /**
   * Like `promote`, but first blocks writes to the topics in the source cluster, so you need not
   * stop its producers. The source must be a Relevo cluster. With `cancel: true`, this aborts an
   * unfinished switch and unblocks the writes.
   */
  async switch(
    name: string,
    options: Watched<wire.SwitchMirrorRequest, wire.MirrorStatus> = {},
  ): Promise<wire.MirrorPlan> {
    const defaults = { topics: [], execute: false, cancel: false, withoutSchemas: false };
    const request = requestOf('switch', name, options, defaults, { onProgress: true });
    const plan = await this.#call(
      methods.switchMirror,
      request,
      `switching mirror "${name}"`,
      options,
    );
    return request.execute && !request.cancel ? this.#untilWritable(name, plan, options) : plan;
  }

  /**
   * Makes a former primary cluster mirror the new primary; without `execute`, it only returns the
   * plan. Records that only this cluster had are saved in topics that `status` lists. `definition`
   * is needed only if the mirror does not exist yet. At the site that was promoted, the call is
   * refused, unless `endDrill` says that the applications have stayed at the source.
   */
  async rejoin(
    name: string,
    definition: MirrorDefinition = {},
    options: Watched<wire.RejoinMirrorRequest, wire.MirrorStatus> = {},
  ): Promise<wire.MirrorPlan> {
    const defaults = { execute: false, endDrill: false };
    const request = {
      ...requestOf('rejoin', name, options, defaults, { onProgress: true }),
      definition: definitionOf(definition),
    };
    const plan = await this.#call(
      methods.rejoinMirror,
      request,
      `rejoining as mirror "${name}"`,
      options,
    );
    if (!request.execute) return plan;
    let topics: readonly wire.MirroredTopicStatus[] = [];
    await pollUntilDone(this.#deps.ports, options, async (within) => {
      const status = await this.status(name, within);
      options.onProgress?.(status);
      ({ topics } = status);
      const left = status.topics.filter(({ state }) => state === 'rejoining').length;
      return left === 0 ? undefined : [`rejoining ${left} topics`, ...status.problems].join('; ');
    });
    return withNotes(plan, topics);
  }

  /**
   * Makes mirrored topics writable without waiting for the source. Unless `asCopied` is set, they
   * are first truncated to the last point in time that was fully copied. Returns each topic's last
   * known lag and aborted transactions. Its `handover` says where it was cut, and what was saved.
   */
  async failover(
    name: string,
    options: Watched<wire.FailOverMirrorRequest, wire.MirrorStatus> = {},
  ): Promise<readonly wire.MirroredTopicStatus[]> {
    const defaults = { topics: [], force: false, asCopied: false };
    const request = requestOf('failover', name, options, defaults, { onProgress: true });
    const what = `failing over mirror "${name}"`;
    const { topics } = await this.#call(methods.failOverMirror, request, what, options);
    return this.#untilPromoted(name, topics, options);
  }

  /** Returns the status of the topics that `failover` would take. Each one's `failoverCut` says what it would lose. */
  async previewFailover(
    name: string,
    options: Options<wire.FailOverMirrorRequest> = {},
  ): Promise<wire.MirrorStatus> {
    const request = requestOf('previewFailover', name, options, {
      topics: [],
      force: false,
      asCopied: false,
    });
    return this.#calls.read(
      methods.previewFailOverMirror,
      request,
      `previewing the failover of mirror "${name}"`,
      options,
    );
  }

  /** Deletes the local copies of mirrored topics, and copies them again from the source. Returns their names. */
  async resync(
    name: string,
    options: Options<wire.ResyncMirrorRequest> = {},
  ): Promise<readonly string[]> {
    const request = requestOf('resync', name, options, { topics: [] });
    const what = `resyncing mirror "${name}"`;
    return (await this.#call(methods.resyncMirror, request, what, options)).topics;
  }

  /** Deletes a mirror, and with `deleteTopics` its copied topics too. Returns the names of the deleted topics. */
  async delete(
    name: string,
    options: Options<wire.DeleteMirrorRequest> = {},
  ): Promise<readonly string[]> {
    const request = requestOf('delete', name, options, { deleteTopics: false });
    const what = `deleting mirror "${name}"`;
    const { deleteTopics: _deleteTopics, timeoutMs = WORK_MS, ...rest } = options;
    const within = { ...rest, timeoutMs };
    // Get the topic names now. If the deletion's response is lost, a retry finds the mirror gone.
    const known = request.deleteTopics ? (await this.status(name, within)).topics : [];
    const answer = await this.#calls.change(
      methods.deleteMirror,
      request,
      what,
      within,
      'MIRROR_NOT_FOUND',
    );
    const copies = known.filter(({ state }) => state !== 'promoted' && state !== 'deleted');
    return answer?.topics ?? copies.map((topic) => topic.name);
  }

  #call<Request, Response extends wire.MirrorPlan | wire.MirrorTopicNames>(
    method: Method<Request, Response, 'unary'>,
    request: NoInfer<Request>,
    what: string,
    options: AdminCallOptions,
  ): Promise<Response> {
    const within = { ...options, timeoutMs: options.timeoutMs ?? WORK_MS };
    return this.#retryWhileTransient(
      options,
      () => this.#calls.call(method, request, what, within, WORK_MS),
      (answer) => ('blockers' in answer ? answer.blockers : []),
    );
  }

  /** Repeats a call while it reports transient problems. Every mirror call is safe to repeat. */
  #retryWhileTransient<Result>(
    { timeoutMs = Infinity, signal }: AdminCallOptions,
    attempt: () => Promise<Result>,
    problemsOf: (result: Result) => readonly string[] = () => [],
  ): Promise<Result> {
    const { ports } = this.#deps;
    const sleep = (delayMs: number): Promise<void> =>
      sleepUnlessAborted(ports.timers, delayMs, signal);
    // Retry for at most half of the timeout, to leave time for the last attempt.
    return retryWhileTransient(
      ports,
      { waitMs: Math.min(PASSING_MS, timeoutMs / 2), sleep, problemsOf },
      attempt,
    );
  }

  #alter(
    method: string,
    name: string,
    change: Partial<wire.AlterMirrorRequest>,
    options: AdminCallOptions,
  ): Promise<wire.MirrorPlan> {
    const request = wire.alterMirrorRequest({ ...requestOf(method, name, options, {}), ...change });
    return this.#call(methods.alterMirror, request, `changing mirror "${name}"`, options);
  }

  async #describe(
    request: wire.DescribeMirrorsRequest,
    what: string,
    options: AdminCallOptions,
  ): Promise<readonly wire.MirrorStatus[]> {
    const answer = this.#calls.read(methods.describeMirrors, request, what, options);
    return (await answer).mirrors;
  }

  /** Waits until the topics being promoted are writable. Returns `plan`, plus the warnings that arose meanwhile. */
  async #untilWritable(
    name: string,
    plan: wire.MirrorPlan,
    options: Watched<object, wire.MirrorStatus>,
  ): Promise<wire.MirrorPlan> {
    const topics = await this.#untilPromoted(
      name,
      plan.topics.map((topic) => topic.name),
      options,
    );
    return withNotes(plan, topics);
  }

  async #untilPromoted(
    name: string,
    names: readonly string[],
    options: Watched<object, wire.MirrorStatus>,
  ): Promise<readonly wire.MirroredTopicStatus[]> {
    const wanted = new Set(names);
    let topics: readonly wire.MirroredTopicStatus[] = [];
    await pollUntilDone(this.#deps.ports, options, async (within) => {
      const status = await this.status(name, within);
      topics = status.topics.filter((topic) => wanted.has(topic.name));
      options.onProgress?.({ ...status, topics });
      const failed = topics.find(({ state }) => state !== 'promoting' && state !== 'promoted');
      if (failed !== undefined) {
        const reason = failed.problem || `it is ${failed.state}`;
        throw new RelevoError(
          'POLICY_VIOLATION',
          `topic "${failed.name}" was not promoted: ${reason}`,
        );
      }
      const left = wanted.size - topics.filter(({ state }) => state === 'promoted').length;
      return left === 0 ? undefined : [`promoting ${left} topics`, ...status.problems].join('; ');
    });
    return topics;
  }
}

function withNotes(
  plan: wire.MirrorPlan,
  topics: readonly wire.MirroredTopicStatus[],
): wire.MirrorPlan {
  const notes = topics.flatMap(({ handover }) => handover?.notes ?? []);
  return { ...plan, warnings: [...new Set([...plan.warnings, ...notes])] };
}

function requestOf<Fields extends object>(
  method: string,
  name: string,
  options: Watched<object, never>,
  defaults: Fields,
  more = {},
): Fields & { name: string } {
  checkAdminCallOptions(`call of mirrors.${method}`, options, { ...namesOf(defaults), ...more });
  const { timeoutMs: _timeoutMs, signal: _signal, onProgress, ...fields } = options;
  checkFunction('onProgress', onProgress);
  return {
    ...filled(`call of mirrors.${method}`, defaults, fields),
    name: checkedString('name', name),
  };
}

function definitionOf(definition: MirrorDefinition): wire.MirrorDefinition {
  const { source, registry, options } = filled('mirror', wire.mirrorDefinition(), definition);
  const withTls = <Part extends object>(
    what: string,
    defaults: Part,
    part: WithTls<object>,
  ): Part => ({
    ...filled(what, defaults, part),
    tls: part.tls && filled(`${what}'s tls`, wire.mirrorTls(), part.tls),
  });
  return {
    source: source && withTls('mirror source', wire.mirrorSource(), source),
    registry: registry && withTls('mirror registry', wire.mirrorRegistry(), registry),
    options: options && filled('set of mirror options', wire.mirrorOptions(), options),
  };
}

/** Merges `given` into `defaults`, checking the types. Errors never show a value, because it may be a password. */
function filled<Fields extends object>(what: string, defaults: Fields, given: object): Fields {
  checkOptionNames(what, given, namesOf(defaults));
  const entries = Object.entries(given).filter(([, value]) => value !== undefined);
  for (const [field, value] of entries) {
    const type = typeOf(Reflect.get(defaults, field) ?? {});
    if (typeOf(value) !== type)
      throw new RelevoError('INVALID_ARGUMENT', `${field} of a ${what} must be ${type}`);
  }
  return { ...defaults, ...Object.fromEntries(entries) };
}

function typeOf(value: unknown): string {
  if (Array.isArray(value) && value.every((item) => typeof item === 'string'))
    return 'an array of strings';
  if (Number.isSafeInteger(value)) return 'a whole number';
  return value === null ? 'null' : `of type ${typeof value}`;
}

const namesOf = (fields: object): Record<string, true> =>
  Object.fromEntries(Object.keys(fields).map((name) => [name, true]));
