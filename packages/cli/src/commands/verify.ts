/** `relevo verify receipt`: checks receipts against the logs of all replicas. */
import { addAbortSignal } from 'node:stream';
import { Command } from 'commander';
import { escapeControlCharacters } from '@relevo/base/printable';
import type { ReceiptCheck, ReceiptVerdict } from '@relevo/client';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import {
  commandAction,
  withClusterConnectionOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { CommandError, EXIT_CODES, usageError, type ExitCode } from '../exit-codes.ts';
import { InputLines } from '../input-lines.ts';
import { formatCount, formatCountWithNoun } from '../units.ts';

/** How many write receipts are read from stdin and then verified in one call. */
const RECEIPTS_PER_CALL = 10_000;
/** Input lines are truncated to this length. Every valid receipt token is shorter. */
const KEPT_BYTES = 400;

/** The exit code for each result of verifying a receipt. With several receipts, the highest code is used. */
const EXIT_OF: Readonly<Record<ReceiptVerdict, ExitCode>> = {
  verified: EXIT_CODES.ok,
  degraded: EXIT_CODES.failed,
  pending: EXIT_CODES.failed,
  unknown: EXIT_CODES.failed,
  invalid: EXIT_CODES.usage,
  aborted: EXIT_CODES.recordGone,
  removed: EXIT_CODES.recordGone,
  lost: EXIT_CODES.recordGone,
  'no-topic': EXIT_CODES.recordGone,
};

interface VerifyOptions {
  readonly quiet?: boolean;
  readonly allowRemoved?: boolean;
}

export function verifyCommand(host: ProcessHost): Command {
  const verify = new Command('verify').description('Check that written records are still stored.');
  withClusterConnectionOptions(
    verify
      .command('receipt')
      .summary('check receipts against the logs of all replicas')
      .description(
        'Check receipts against the logs of all replicas. Exit code 0: every replica has every record; ' +
          '1: not confirmed now; 2: a token is invalid; 3: a record is gone.',
      )
      .argument('[tokens...]', 'from "produce --receipts" or the SDK (default: lines of stdin)')
      .option('-q, --quiet', 'print only the receipts that fail')
      .option(
        '--allow-removed',
        'do not fail for records that compaction or retention has removed',
      ),
  ).action(commandAction(host, verifyReceipts));
  return verify;
}

async function verifyReceipts(
  context: CommandContext,
  given: readonly string[],
  options: VerifyOptions,
): Promise<ExitCode> {
  const { out, signal } = context;
  const { admin } = await context.connect(signal);
  const totals = new Map<ReceiptVerdict, number>();
  let total = 0;
  let worst: ExitCode = EXIT_CODES.ok;
  for await (const tokens of given.length > 0 ? [given] : tokensFromStdin(context)) {
    if (!out.open) throw new CommandError('stdout was closed before all receipts were verified');
    let text = '';
    for (const check of await admin.verifyReceipts(tokens, { signal })) {
      const { verdict } = check;
      const code =
        verdict === 'removed' && options.allowRemoved === true ? EXIT_CODES.ok : EXIT_OF[verdict];
      if (code > worst) worst = code;
      totals.set(verdict, (totals.get(verdict) ?? 0) + 1);
      if (code === EXIT_CODES.ok && options.quiet === true) continue;
      text += `${out.json ? escapeControlCharacters(JSON.stringify(check)) : checkText(check)}\n`;
    }
    total += tokens.length;
    await out.bytes(utf8Encode(text));
  }
  if (total === 0) {
    throw usageError('no receipts were given: pass tokens as arguments, or one per line on stdin');
  }
  const parts = [...totals].map(([verdict, times]) => `${formatCount(times)} ${verdict}`);
  if (!out.json) out.note(`${formatCountWithNoun(total, 'receipt')}: ${parts.join(', ')}`);
  return worst;
}

async function* tokensFromStdin({ host, out, signal }: CommandContext): AsyncGenerator<string[]> {
  const isTyped = host.stdin.isTTY === true;
  if (isTyped) out.note('enter one token per line; Ctrl-D to finish');
  const splitter = new InputLines('text');
  const tokens: string[] = [];
  for await (const chunk of addAbortSignal(signal, host.stdin)) {
    for (const line of splitter.push(chunk)) {
      tokens.push(...tokenIn(line));
      if (isTyped || tokens.length === RECEIPTS_PER_CALL) yield tokens.splice(0);
    }
  }
  tokens.push(...[...splitter.end()].flatMap(tokenIn));
  if (tokens.length > 0) yield tokens;
}

/** A line is empty, a token, or a JSON object with a `token`. */
function tokenIn(line: Uint8Array): [] | [string] {
  const text = utf8Decode(line).trim();
  if (text === '') return [];
  const token = text.startsWith('{') ? (tokenInJson(text) ?? text) : text;
  // Copy the token by encoding and decoding it. A mere slice would keep the whole long line in
  // memory.
  return [line.length > KEPT_BYTES ? utf8Decode(utf8Encode(token.slice(0, KEPT_BYTES))) : token];
}

function tokenInJson(text: string): string | undefined {
  try {
    const { token }: { readonly token?: unknown } = JSON.parse(text);
    return typeof token === 'string' ? token : undefined;
  } catch {
    // The line is not valid JSON. It will later be reported as an invalid receipt token.
    return undefined;
  }
}

function checkText({ token, record, verdict, message, replicas }: ReceiptCheck): string {
  const what = record
    ? `${record.topic}-${record.partition} offset ${record.offset}`
    : `"${token}"`;
  const head = `${verdict.padEnd(8)}  ${what}`;
  if (verdict === 'verified') {
    return `${head}: ${replicas.map(({ broker, state }) => `broker ${broker} ${state}`).join(', ')}`;
  }
  const details = replicas.map(
    ({ broker, state, message: why }) => `          broker ${broker} ${state}${why && `: ${why}`}`,
  );
  return [`${head}: ${message}`, ...details]
    .map((line) => escapeControlCharacters(line))
    .join('\n');
}
