/** The metrics of a worker's tasks, in the text format of Prometheus. */
import type { TaskStatus } from '@relevo/connect';

type Task = TaskStatus & { readonly pipeline: string };

interface Metric {
  readonly name: string;
  readonly help: string;
  /** Returns undefined if the task has no such sample. */
  readonly value: (task: Task) => number | undefined;
  readonly labels?: (task: Task) => Record<string, string | number | undefined>;
}

const lagIn =
  (unit: NonNullable<Task['lag']>['unit'], divisor = 1): Metric['value'] =>
  ({ lag }) =>
    lag?.unit === unit ? lag.amount / divisor : undefined;

const METRICS: readonly Metric[] = [
  {
    name: 'records_total',
    help: 'Records that the task has written',
    value: (task) => task.records,
  },
  {
    name: 'dead_letters_total',
    help: 'Dead letters that the task has written',
    value: (task) => task.deadLetters,
  },
  { name: 'lag_records', help: 'Records that are not written yet', value: lagIn('records') },
  { name: 'lag_bytes', help: 'Bytes that a source has not written yet', value: lagIn('bytes') },
  { name: 'lag_seconds', help: 'How far a source is behind', value: lagIn('ms', 1000) },
  {
    name: 'oldest_unfinished_seconds',
    help: 'How long the oldest unfinished work has been waiting',
    value: ({ oldestUnfinishedMs = 0 }) => oldestUnfinishedMs / 1000,
  },
  {
    name: 'stalled_seconds',
    help: 'How long the task has been held up, and by what',
    value: ({ problem }) => problem && (problem.forMs ?? 0) / 1000,
    labels: ({ problem }) => ({
      cause: problem?.cause,
      call: problem?.call,
      offset: problem?.offset,
    }),
  },
];

export function connectorMetricsText(tasks: readonly Task[]): string {
  const lines = METRICS.flatMap(({ name: short, help, value, labels }) => {
    const name = `relevo_connect_${short}`;
    const samples = tasks.flatMap((task) => {
      const sample = value(task);
      if (sample === undefined) return [];
      const pairs = Object.entries({ pipeline: task.pipeline, task: task.task, ...labels?.(task) })
        .filter(([, text]) => text !== undefined)
        .map(([label, text]) => `${label}=${JSON.stringify(String(text))}`);
      return `${name}{${pairs.join()}} ${sample}`;
    });
    const type = name.endsWith('_total') ? 'counter' : 'gauge';
    return [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ...samples];
  });
  return `${lines.join('\n')}\n`;
}
