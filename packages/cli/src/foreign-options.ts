/**
 * Hints for users who type an option of Kafka's tools, kcat or rpk: each names Relevo's equivalent.
 * The options are not accepted as aliases, because the same letter means different things in those
 * tools.
 */
import type { Command } from 'commander';

type Hints = Readonly<Record<string, string>>;

/** Gives the same hint to each of several space-separated option names. */
const each = (names: string, hint: string): Hints =>
  Object.fromEntries(names.split(' ').map((name) => [name, hint]));

const TOPIC_ARGUMENT = 'the topic is an argument without an option name';

const EVERYWHERE: Hints = {
  ...each('--bootstrap-server --broker-list --brokers --metadata.broker.list', 'use --bootstrap'),
  ...each('--zookeeper', 'Relevo has no ZooKeeper; use --bootstrap'),
  ...each(
    '--command-config --consumer.config --consumer-config --producer.config --producer-config -F -X',
    'keep addresses and options in a profile: relevo profile --help',
  ),
  ...each('--verbose -v', 'errors are always complete; for connection problems, use relevo doctor'),
  ...each('-J', 'use --json'),
  ...each('--password --pass', 'others can see arguments; use --password-file or RELEVO_PASSWORD'),
  ...each('--token', 'others can see arguments; use --token-file or RELEVO_TOKEN'),
  ...each('--cert --key', 'for a client certificate, use --tls-cert and --tls-key'),
};

const HINTS: Readonly<Record<string, Hints>> = {
  relevo: {
    ...each('-C', 'use relevo consume TOPIC'),
    ...each('-P', 'use relevo produce TOPIC'),
    ...each('-L', 'use relevo cluster status and relevo topic list'),
    ...each('-Q', 'use relevo topic offsets TOPIC'),
    ...each('-b --bootstrap', 'put it after the command: relevo topic list --bootstrap HOST:PORT'),
  },
  consume: {
    ...each('-t --topic', `${TOPIC_ARGUMENT}: relevo consume TOPIC`),
    ...each('-C', `${TOPIC_ARGUMENT}: relevo consume TOPIC`),
    ...each('--from-beginning', 'leave it out: reading starts at the earliest record'),
    ...each('-o --offset', 'use --from (earliest, latest, an offset, a time) or --last N'),
    ...each('-c --max-messages --num --count', 'use --max'),
    ...each('-e --exit', 'leave it out: without --follow, reading stops at the end'),
    ...each('--tail', 'use --last N, and --follow to wait for new records'),
    ...each('--timeout-ms', 'leave it out: without --follow, reading stops at the end'),
    ...each('-g -G --consumer-group', 'use --group'),
    ...each(
      '--property --formatter-property --formatter -D -K -Z',
      "use --format, for example --format '%k:%v\\n'",
    ),
    ...each('-s', 'keys and values are printed as bytes; use --json for JSON'),
  },
  produce: {
    ...each('-t --topic', `${TOPIC_ARGUMENT}: relevo produce TOPIC`),
    ...each('-P', `${TOPIC_ARGUMENT}: relevo produce TOPIC`),
    ...each('-l', 'use --file'),
    ...each('-z --compression-codec --compression-type', 'use --compression'),
    ...each('--request-required-acks', 'use --acks'),
    ...each('-k --key', 'use --key-separator, or --format json with "key"'),
    ...each('-Z --tombstone', 'use --format json with "value":null'),
    ...each(
      '--property --reader-property --line-reader -D',
      'use --key-separator, --header or --format json',
    ),
    ...each('-J', 'use --format json'),
  },
  topic: {
    ...each('--create', 'use relevo topic create TOPIC'),
    ...each('--list', 'use relevo topic list'),
    ...each('--describe', 'use relevo topic describe TOPIC'),
    ...each('--alter', 'use relevo topic alter TOPIC'),
    ...each('--delete', 'use relevo topic delete TOPIC'),
    ...each('-t --topic', `${TOPIC_ARGUMENT}: relevo topic describe TOPIC`),
    ...each('--replicas', 'use --replication-factor'),
    ...each('--topic-config --add-config --set', 'use --config KEY=VALUE'),
    ...each('--delete-config --delete', 'use --unset KEY'),
    ...each('--time', 'use relevo topic offsets TOPIC'),
  },
  group: {
    ...each('--list', 'use relevo group list'),
    ...each('--describe', 'use relevo group describe GROUP'),
    ...each('--members --offsets --verbose', 'leave it out: relevo group describe GROUP shows it'),
    ...each('--reset-offsets', 'use relevo group reset-offsets GROUP'),
    ...each('--to-earliest --to-latest', 'use --to earliest or --to latest'),
    ...each('--to-offset --to-datetime', 'use --to with the offset or the time'),
    ...each('--from-file', 'use relevo group import FILE'),
    ...each('--dry-run', 'leave it out: without --execute, nothing is changed'),
    ...each('--all-topics', 'leave it out: without --topic, all topics of the group are included'),
    ...each('--all-groups', 'use relevo group lag, which shows all groups'),
    ...each('--delete-offsets', 'use relevo group delete GROUP --topic TOPIC'),
    ...each('--delete', 'use relevo group delete GROUP'),
    ...each('--group', 'the group is an argument: relevo group describe GROUP'),
  },
  cluster: {
    ...each('--replication --status', 'use relevo cluster status'),
    ...each('--generate --topics-to-move-json-file', 'use relevo cluster rebalance'),
    ...each('--reassignment-json-file', 'use relevo cluster move TOPIC PARTITION --replicas IDS'),
    ...each('--verify --list', 'use relevo cluster moves'),
    ...each('--dry-run', 'leave it out: without --execute, rebalance changes nothing'),
  },
  user: each('--password --new-password', 'others can see arguments; use --new-password-file'),
  acl: {
    ...each('--add --allow-principal', 'use relevo acl allow USER --consume TOPIC --group GROUP'),
    ...each(
      '--topic --producer --consumer',
      'use --produce TOPIC, --consume TOPIC or --manage TOPIC',
    ),
    ...each('--operation', 'use --right ACTION:TYPE:NAME'),
    ...each('--role', 'write role:NAME in place of the user'),
  },
  bench: {
    ...each('--num-records --messages', 'use --records'),
    ...each('--record-size', 'use --record-bytes'),
    ...each('--throughput', 'use --rate'),
    ...each('--producer-props', 'use --acks, --compression, --linger and --batch-bytes'),
  },
};

/** Adds Relevo's equivalent to an "unknown option" error, if the option is one of Kafka's tools, kcat or rpk. */
export function withKafkaOptionHint(command: Command, message: string): string {
  const option = /unknown option '([^'=]+)/.exec(message)?.[1];
  if (option !== undefined) {
    const hint = hintFor(command, option);
    return hint === undefined ? message : `error: unknown option '${option}': ${hint}\n`;
  }
  if (!message.includes('too many arguments') || command.name() !== 'consume') return message;
  if (command.getOptionValue('follow') !== true) return message;
  return `${message.trimEnd()} -f means --follow; for a format, use --format.\n`;
}

/** Finds the hint for an unknown option: first among the hints of `command`, then among those of its parents. */
function hintFor(command: Command, option: string): string | undefined {
  for (let at: Command | null = command; at !== null; at = at.parent) {
    const hint = HINTS[at.name()]?.[option];
    if (hint !== undefined && (at.parent !== null || at === command)) return hint;
  }
  return EVERYWHERE[option];
}
