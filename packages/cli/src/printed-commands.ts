/**
 * Adds the connection in use to the `relevo` commands in a text. Brokers, the SDK and connectors
 * advise commands without knowing how the user has connected, and without the connection a pasted
 * command would act on whatever cluster is the default.
 *
 * A command in a sentence has no marked end: "relevo mqtt clients lists them". So the options go
 * to the end only where that is certain, and otherwise directly after the command's name.
 */
import { shellOption } from '@relevo/base/shell-words';

/** The options that say where and how to connect, by their long names. None of them is a secret. */
export type Connection = Readonly<Record<string, string>>;

const GROUPS =
  'acl|backup|bench|cluster|config|connect|group|mirror|mqtt|queue|quota|role|schedule|schema|streams|topic|transaction|user|verify';
/** The names of the commands that connect to a cluster. A test compares them with the parser. */
const NAME = `(?!backup drill|connect init)(?:(?:${GROUPS}) [a-z][a-z-]*|audit|consume|doctor|produce|log dirs)`;
/** A word of a shell, without the punctuation that follows it in a sentence. */
const WORD = String.raw`(?:'[^'\n]*'|\\['\\]|[\w/@+=-]|[.,:](?=[\w'/]))+`;
const COMMAND = new RegExp(String.raw`\b(relevo ${NAME})\b((?: (?!relevo [a-z])${WORD})*)`, 'g');
/** At most one argument, and then options: no sentence goes on like this. */
const NO_PROSE = new RegExp(`^(?: (?!-)${WORD})?(?: --[a-z-]+(?:[ =](?!--)${WORD})?)*$`);
const END = /^(?:$|[\n"`;)]|, )/;
const JSON_STRING = /"[^"\\]*(?:\\.[^"\\]*)*"/g;

/** Formats a connection as words of a shell. */
export const connectionWords = ({ tls, ...connection }: Connection): string[] => [
  ...(tls === undefined ? [] : ['--tls']),
  ...Object.entries(connection).map(([name, value]) => shellOption(name, value)),
];

/** Adds the connection to each command in `text` that does not name a cluster yet. */
export function withConnection(text: string, connection: Connection): string {
  if (!text.includes('relevo ')) return text;
  const options = connectionWords(connection).join(' ');
  if (options === '') return text;
  return text.replaceAll(COMMAND, (whole: string, name: string, rest: string, at: number) => {
    if (rest.includes(options) || / --(?:bootstrap|profile)[ =]/.test(rest)) return whole;
    const hasEnd = NO_PROSE.test(rest) && END.test(text.slice(at + whole.length));
    return hasEnd ? `${whole} ${options}` : `${name} ${options}${rest}`;
  });
}

/**
 * Does the same for the strings in a line of JSON. A string that begins with "relevo " stays as it
 * is: it is a name, such as a group's, or a command that was made with its connection.
 */
export function jsonWithConnection(json: string, connection: Connection): string {
  if (!json.includes('relevo ')) return json;
  return json.replaceAll(JSON_STRING, (literal) =>
    literal.indexOf('relevo ') > 1
      ? JSON.stringify(withConnection(String(JSON.parse(literal)), connection))
      : literal,
  );
}
