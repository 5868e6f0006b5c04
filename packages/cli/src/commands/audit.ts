/** `relevo audit`: prints logins, denials and changes. */
import { Command, Option } from 'commander';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { AuditEvent } from '@relevo/client';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { parseAndPrintTimestampOption } from '../position.ts';
import { parseChoice } from '../security/rule-options.ts';
import { isoTime } from '../time.ts';

const KINDS: readonly AuditEvent['kind'][] = [
  'login',
  'loginFailed',
  'denied',
  'wouldDeny',
  'change',
  'dropped',
];

interface AuditOptions {
  readonly kind?: readonly string[];
  readonly resource?: string;
  readonly host?: string;
  readonly from?: string;
  readonly until?: string;
  readonly follow?: boolean;
}

const kinds = (text: string, before: readonly string[] = []): string[] => [
  ...before,
  ...text.split(',').map((kind) => parseChoice(kind, KINDS)),
];

export const auditCommand = (host: ProcessHost): Command =>
  withClusterConnectionOptions(
    new Command('audit')
      .description(
        'Print the audit log: logins, denials and administrative changes. Repeats of a login or denial come later, as one line with their count.',
      )
      .argument('[user]', 'only what this user did')
      .option('--kind <kinds>', `only some of ${KINDS.join(', ')}`, kinds)
      .option(
        '--resource <name>',
        'only denials and changes that name this topic, group, user or role',
      )
      .option('--host <ip>', 'only clients at this IP address')
      .option('--from <time>', 'from this time or age (15m) on')
      .addOption(new Option('--until <time>', 'before this time or age').conflicts('follow'))
      .option('-f, --follow', 'wait for new events')
      .action(commandAction(host, audit)),
  );

async function audit(
  context: CommandContext,
  user: string | undefined,
  options: AuditOptions,
): Promise<void> {
  const { out } = context;
  const { kind = KINDS, resource, host, follow = false } = options;
  const fromMs = parseAndPrintTimestampOption(out, '--from', options.from) ?? 0;
  const untilMs = parseAndPrintTimestampOption(out, '--until', options.until) ?? Infinity;
  const isWanted = (event: AuditEvent): boolean =>
    kind.includes(event.kind) &&
    event.timeMs < untilMs &&
    (user === undefined || event.user === user) &&
    (host === undefined || event.host === host) &&
    (resource === undefined || event.right?.name === resource || names(event.details, resource));
  const signal = AbortSignal.any([context.signal, out.gone]);
  const { security } = (await context.connect(signal)).admin;
  let isEmpty = true;
  for await (const event of security.audit({ fromMs, follow, signal })) {
    if (!isWanted(event)) continue;
    isEmpty = false;
    await out.bytes(
      Buffer.from(
        `${escapeControlCharacters(out.json ? JSON.stringify(event) : eventText(event))}\n`,
      ),
    );
    if (!out.open) return;
  }
  if (isEmpty && !out.json) out.note('no events found');
}

const names = (details: unknown, name: string): boolean =>
  typeof details === 'object' && details !== null
    ? Object.values(details).some((part) => names(part, name))
    : [name, `User:${name}`, `Role:${name}`].some((form) => form === details);

/** Quotes a name that has spaces or quotes, so that it does not look like several fields. */
const word = (text: string): string => (/^[^\s"]+$/.test(text) ? text : JSON.stringify(text));

const eventText = ({
  timeMs,
  kind,
  user,
  host,
  clientId,
  operation,
  right,
  details,
  error,
  count,
}: AuditEvent): string =>
  [
    isoTime(timeMs),
    kind.padEnd('loginFailed'.length),
    word(user ?? '-'),
    host && `from ${host}`,
    clientId && `(${word(clientId)})`,
    operation,
    right && `needs ${right.action} on ${right.type} ${word(right.name)}`,
    JSON.stringify(details),
    error && `failed: ${error}`,
    count > 1 && `(${count} times)`,
  ]
    .filter(Boolean)
    .join(' ');
