/**
 * Adds the connection in use to the `relevo` commands in a text. Brokers, the SDK and connectors
 * advise commands without knowing how the user has connected, and without the connection a pasted
 * command would act on whatever cluster is the default.
 *
 * A command in a sentence has no marked end: "relevo mqtt clients lists them". So the options go
 * to the end only where that is certain, and otherwise directly after the command's name.
 */
import { CLUSTER_COMMAND_PATTERN } from '@relevo/base/cluster-commands';
import { shellOption } from '@relevo/base/shell-words';

/** The options that say where and how to connect, by their long names. None of them is a secret. */
export type ConnectionFlags = Readonly<Record<string, string>>;

/** A word of a shell, without the punctuation that follows it in a sentence. */
const WORD = String.raw`(?:'[^'\n]*'|\\['\\]|[\w/@+=-]|[.,:](?=[\w'/]))+`;
const COMMAND = new RegExp(
  String.raw`\b(${CLUSTER_COMMAND_PATTERN})\b((?: (?!relevo [a-z])${WORD})*)`,
  'g',
);
/** At most one argument, and then options: no sentence goes on like this. */
const NO_PROSE = new RegExp(`^(?: (?!-)${WORD})?(?: --[a-z-]+(?:[ =](?!--)${WORD})?)*$`);
const END = /^(?:$|[\n"`;)]|, )/;
/** The keys of a result that hold Relevo's own sentences. What is under other keys may be a user's data. */
const ADVICE_KEY =
  /^(advice|blockers|change|do|error|event|found|message|notes?|problems?|reasons?|warnings?|why)$/;

/** Formats a connection as words of a shell. */
export const connectionArguments = ({ tls, ...connection }: ConnectionFlags): string[] => [
  ...(tls === undefined ? [] : ['--tls']),
  ...Object.entries(connection).map(([name, value]) => shellOption(name, value)),
];

/**
 * Adds the connection to each command in `text` that does not name a cluster yet.
 *
 * @param data Names and other texts of users. They stay as they are, even if they look like a command.
 */
export function addConnectionFlagsToCommands(
  text: string,
  connection: ConnectionFlags,
  data: readonly string[] = [],
): string {
  if (!text.includes('relevo ')) return text;
  const options = connectionArguments(connection).join(' ');
  if (options === '') return text;
  return text.replaceAll(COMMAND, (whole: string, name: string, rest: string, at: number) => {
    if (data.some((one) => one.includes(name) && covers(text, one, at))) return whole;
    const namesCluster = / --(?:bootstrap|profile)[ =]/.test(rest.replaceAll(/'[^']*'/g, ''));
    if (namesCluster || rest.includes(options)) return whole;
    const hasEnd = NO_PROSE.test(rest) && END.test(text.slice(at + whole.length));
    return hasEnd ? `${whole} ${options}` : `${name} ${options}${rest}`;
  });
}

/** Whether the character at `at` belongs to an occurrence of `part`. */
function covers(text: string, part: string, at: number): boolean {
  const start = text.lastIndexOf(part, at);
  return start >= 0 && at < start + part.length;
}

/** Does what `addConnectionFlagsToCommands` does, for the advice in a line of JSON. */
export function addConnectionFlagsInJson(
  json: string,
  connection: ConnectionFlags,
  data: readonly string[] = [],
): string {
  if (!json.includes('relevo ')) return json;
  const complete = (value: unknown): unknown =>
    typeof value === 'string' ? addConnectionFlagsToCommands(value, connection, data) : value;
  return JSON.stringify(JSON.parse(json), (key, value: unknown) => {
    if (!ADVICE_KEY.test(key)) return value;
    return Array.isArray(value) ? value.map(complete) : complete(value);
  });
}

/** The strings in a result that are no advice, but could be taken for a command. */
export function stringsResemblingCommands(value: unknown, key = ''): string[] {
  if (typeof value === 'string')
    return value.includes('relevo ') && !ADVICE_KEY.test(key) ? [value] : [];
  if (Array.isArray(value)) return value.flatMap((one) => stringsResemblingCommands(one, key));
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return [];
  return Object.entries(value).flatMap(([name, one]) => stringsResemblingCommands(one, name));
}
