/** The command line of peers.ts. */
import { parseArgs } from 'node:util';
import { chosen, countOf } from '../../lib/command.ts';

export const JAVA = 'Relevo, Java';
export const FSYNC = 'Kafka with fsync';
export const NO_FSYNC = 'Relevo without fsync';
const SYSTEMS = { sdk: 'Relevo', java: JAVA, os: NO_FSYNC, kafka: 'Kafka', fsync: FSYNC };

/** What `--headline` stands for: the figures of the README. Later options override these. */
const HEADLINE = [
  ...['--rounds', '3', '--warm-ups', '1', '--only'],
  'java-defaults,java-followed,java-1k,java-100b,java-consume,java-four-groups,' +
    'java-end-to-end,java-300-partitions,' +
    'node-arrays,node-200-callers,node-consume,' +
    'librdkafka,librdkafka-300,librdkafka-300-idempotent,librdkafka-300-steady',
];

/** What `--quick` starts with: at least one row of each plan, and no broker of Kafka. */
const QUICK = [
  ...['--warm-tools', '--systems', 'sdk,java', '--only'],
  'java-end-to-end,java-followed,node-consume,librdkafka,produce-1k-rf3,commits,one-broker,limit,steady-3,sustained',
];

/** What `--tls` starts with. */
const TLS = [
  ...['--systems', 'java,kafka', '--only'],
  'java-1k,java-consume,java-one-at-a-time,java-defaults',
];
const given = process.argv.slice(2);

export const { values: options } = parseArgs({
  args: [
    ...(given.includes('--quick') ? QUICK : []),
    ...(given.includes('--tls') ? TLS : []),
    ...given,
  ].flatMap((argument) => (argument === '--headline' ? HEADLINE : argument)),
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    clusters: { type: 'string' },
    'warm-ups': { type: 'string' },
    only: { type: 'string' },
    json: { type: 'string' },
    strict: { type: 'boolean', default: false },
    required: { type: 'boolean', default: false },
    before: { type: 'string' },
    systems: { type: 'string' },
    tls: { type: 'boolean', default: false },
    'warm-tools': { type: 'boolean', default: false },
    'commits-per-s': { type: 'string', default: '500' },
    gib: { type: 'string', default: '20' },
  },
});

/** A quick run shows that everything works. It is too short for good figures. */
const size = options.quick ? 0.005 : 1;
export const sized = (amount: number): number => Math.ceil(amount * size);
export const sizedSeconds = (seconds: number): number => (options.quick ? 0.1 : Math.ceil(seconds));

export const rounds: number = Number(options.rounds ?? (options.quick ? 1 : 4));
export const warmUps: number = Number(options['warm-ups'] ?? (options.quick ? 0 : 2));
export const commitsPerS: number = countOf('commits-per-s', options['commits-per-s'], 100_000);
export const storedGib: number = countOf('gib', options.gib, 100_000) * size;
/** Those that take part in the comparisons with Kafka. */
export const systems: ReadonlySet<string> = new Set(
  chosen('system', options.systems, SYSTEMS).map(([, name]) => name),
);
