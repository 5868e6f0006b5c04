/**
 * Detects that a broker is overloaded, and reports the responsible clients with advice. `relevo
 * doctor`, the web console and alerts all use this result. Metrics may be public, so they never
 * name a client.
 */
import type { InjectableIoPorts } from '@relevo/base/ports';
import { escapeControlCharacters } from '@relevo/base/printable';
import { BUDGETED_STATE_KINDS, BUDGETED_STATE_KIND_FACTS } from '@relevo/base/state-budgets';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type { ClientEventLoopLoad, EventLoopLoad } from '@relevo/base/event-loop-usage-tracker';
import type { BrokerOverload } from '@relevo/node/peers/calls/inspection';

/** A broker is overloaded only if requests were queued for at least half of the measured period, and at least 3 s. */
const [BACKLOG_SHARE, BACKLOG_MS] = [0.5, 3_000];
/** A broker does not count as overloaded while requests wait less than this on average. */
const WAIT_MEAN_MS = 20;
/** A memory budget, such as that for fetch sessions, is reported once this fraction of it is used. */
const NEARLY_FULL = 0.9;
const CLIENTS_MAX = 3;
/** An overload report omits clients that use less than this fraction of the top client's processing time. */
const BYSTANDER_SHARE = 0.1;
const NAME_LENGTH_MAX = 100;

/** Advice for an overload, by the kind of request that takes the most time. The first matching row is used. */
const ADVICE: readonly (readonly [request: RegExp, advice: string])[] = [
  [/metadata/i, 'let these clients ask for metadata less often, and only for their own topics'],
  [
    /TLS|login|sasl|MQTT CONNECT/i,
    'let these clients keep their connections, or give them a connection_creation_rate with "relevo quota set"',
  ],
  [/InitProducer/, 'let these clients reuse their producers'],
  [
    /produce|publish|send|POST .*records$/i,
    'let these clients send larger batches, or give them a producer_byte_rate with "relevo quota set"',
  ],
  [
    /fetch|consume\b/i,
    'let these clients fetch more at a time, or give them a consumer_byte_rate with "relevo quota set"',
  ],
];

export interface OverloadDeps extends Pick<InjectableIoPorts, 'threadBudget'> {
  readonly stateBudgets: StateMemoryBudgets;
}

/** Lists this broker's CPU and memory overloads. They name clients, so show them only to authorized callers. */
export const currentBrokerOverloads = ({
  threadBudget,
  stateBudgets,
}: OverloadDeps): BrokerOverload[] => [...ofThread(threadBudget.load()), ...ofState(stateBudgets)];

export function registerOverloadMetrics(
  deps: OverloadDeps & Pick<InjectableIoPorts, 'metrics'>,
): void {
  const { metrics, threadBudget } = deps;
  metrics.measure(
    'relevo_overloaded',
    '1 while clients overload the thread or have nearly filled a budget of state, else 0',
    () => {
      const overloaded = new Set(currentBrokerOverloads(deps).map(({ resource }) => resource));
      return ['thread', ...REPORTED_KINDS].map((resource) => ({
        labels: { resource },
        value: Number(overloaded.has(resource)),
      }));
    },
  );
  metrics.measure(
    'relevo_thread_backlog_ratio',
    'The part of the last 10 to 20 s in which clients waited for the broker',
    () => {
      const { backlogMs, windowMs } = threadBudget.load();
      return [{ value: backlogMs / (windowMs || 1) }];
    },
  );
  metrics.measure(
    'relevo_thread_request_ratio',
    "The part of the thread's last 10 to 20 s that the costliest clients took, by request",
    () => {
      const load = threadBudget.load();
      return byRequest(load).map(([request, busyMs]) => ({
        labels: { request },
        value: busyMs / (load.windowMs || 1),
      }));
    },
  );
}

function ofThread(load: EventLoopLoad): BrokerOverload[] {
  const { windowMs, backlogMs, waitMeanMs, top } = load;
  if (backlogMs < Math.max(BACKLOG_MS, windowMs * BACKLOG_SHARE) || waitMeanMs < WAIT_MEAN_MS)
    return [];
  const costliest = byRequest(load)[0]?.[0] ?? '';
  const advice =
    ADVICE.find(([request]) => request.test(costliest))?.[1] ??
    'let these clients send fewer requests';
  const clients = top
    .filter(({ busyMs }) => busyMs >= BYSTANDER_SHARE * (top[0]?.busyMs ?? 0))
    .slice(0, CLIENTS_MAX)
    .map((row) => clientText(row, load));
  const waits = `clients waited during ${percent(backlogMs / windowMs)} of the last ${Math.round(windowMs / 1000)} s, for ${Math.round(waitMeanMs)} ms on average`;
  return [
    {
      resource: 'thread',
      problem: `it is overloaded: ${waits}${clients.length > 0 ? `. Its work for clients: ${clients.join('; ')}` : ''}`,
      advice: `${advice}; if the load is wanted, add brokers`,
    },
  ];
}

/** The time that each kind of request has taken, the costliest first. */
function byRequest({ top }: EventLoopLoad): [request: string, busyMs: number][] {
  const times = new Map<string, number>();
  for (const { request, busyMs } of top) times.set(request, (times.get(request) ?? 0) + busyMs);
  return [...times].sort(([, one], [, other]) => other - one);
}

function clientText(row: ClientEventLoopLoad, { windowMs, busyMs }: EventLoopLoad): string {
  const who = Object.entries({ client: row.clientId, user: row.user, host: row.host })
    .filter(([, name]) => name !== '')
    .map(([what, name]) =>
      name === '*'
        ? `several ${what}s`
        : `${what} ${escapeControlCharacters(JSON.stringify(name.slice(0, NAME_LENGTH_MAX)))}`,
    );
  const rate = Math.ceil((1000 * row.count) / windowMs);
  return `${percent(row.busyMs / (busyMs || 1))} ${row.request} (${rate}/s) from ${who.join(', ')}`;
}

const REPORTED_KINDS = BUDGETED_STATE_KINDS.filter(
  (kind) => BUDGETED_STATE_KIND_FACTS[kind].isCache !== true,
);

const ofState = (budgets: StateMemoryBudgets): BrokerOverload[] =>
  REPORTED_KINDS.flatMap((kind) => {
    const used = budgets.usedBytes(kind) / budgets.limitBytes(kind);
    if (used < NEARLY_FULL) return [];
    const { name, advice } = budgets.describe(kind);
    return { resource: kind, problem: `its ${name} is ${percent(used)} full`, advice };
  });

const percent = (part: number): string => `${Math.round(100 * part)} %`;
