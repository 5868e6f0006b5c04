/** `relevo health`: asks a broker whether it is ready, for container health checks and scripts. */
import { get, type IncomingMessage } from 'node:http';
import { get as getWithTls } from 'node:https';
import { text as textOf } from 'node:stream/consumers';
import type { ConnectionOptions } from 'node:tls';
import { Command } from 'commander';
import {
  commandAction,
  withOutputOptions,
  type CommandContext,
  type ProcessHost,
} from '../context.ts';
import { parseHostPort } from '../doctor/reach.ts';
import { isLoopback } from '../doctor/troubles.ts';
import { asError, CommandError, usageError } from '../exit-codes.ts';
import { withCredentialOptions } from '../security/credential-options.ts';
import { credentialsFromEnvironment, resolveTlsOptions } from '../security/credentials.ts';

const DEFAULT_HTTP = '127.0.0.1:9094';
const TIMEOUT_MS = 2000;
/** The timeout with TLS or a remote host. The handshake and the request take up to four round trips. */
const SLOW_LINK_TIMEOUT_MS = 10_000;
const TLS_ALERT = 21;

interface HealthOptions {
  readonly http?: string;
  readonly live?: boolean;
  readonly ca?: string;
}

interface Answer {
  readonly status: number | undefined;
  readonly reason: string;
}

export function healthCommand(host: ProcessHost): Command {
  const command = withOutputOptions(
    new Command('health')
      .description(
        'Ask one broker whether it is ready (/readyz). Exit code 0: ready; 1: not ready, with the reason. ' +
          'It notices if the port needs TLS, and sends no password or token. The certificate of a broker on this ' +
          'machine is only checked with --ca.',
      )
      .option(
        '--http <host:port>',
        `HTTP listener of the broker (default: RELEVO_LISTENER_HTTP, else ${DEFAULT_HTTP})`,
      )
      .option('--live', 'only check that it is alive (/healthz)')
      .action(commandAction(host, health)),
  );
  return withCredentialOptions(command);
}

async function health(context: CommandContext, options: HealthOptions): Promise<void> {
  const path = options.live === true ? '/healthz' : '/readyz';
  const address = addressOf(context, options);
  const {
    host: { env },
    connectionOptions: given,
    signal,
  } = context;
  // A local broker's certificate may not name the loopback address, so it is verified only with
  // --ca.
  const isHere = options.http === undefined || isLoopback(parseHostPort(address)?.host ?? '');
  const askWithTls = (): Promise<Answer> =>
    ask(`https://${address}${path}`, signal, {
      ...resolveTlsOptions([given, ...credentialsFromEnvironment(env)], env),
      rejectUnauthorized: !isHere || options.ca !== undefined,
    });
  // Only command-line options force TLS. The TLS environment variables describe the gRPC port, not
  // the HTTP port.
  const answer = ['tls', 'ca', 'tls-cert'].some((name) => name in given)
    ? await askWithTls()
    : await ask(`http://${address}${path}`, signal).catch((error: unknown) => {
        if (isTlsAlert(asError(error).cause)) return askWithTls();
        throw error;
      });
  if (answer.status !== 200) throw new CommandError(`the broker at ${address}: ${answer.reason}`);
  context.out.result({ address, status: 'ok' }, () => 'ok');
}

function addressOf(context: CommandContext, options: HealthOptions): string {
  const { RELEVO_LISTENER_ANY: any, RELEVO_LISTENER_HTTP: http } = context.host.env;
  const configured = options.http ?? (any === 'none' ? undefined : any) ?? http ?? DEFAULT_HTTP;
  if (parseHostPort(configured) === undefined) {
    throw usageError(
      `"${configured}" is not a valid HTTP address of a broker; set --http (or RELEVO_LISTENER_HTTP) to ` +
        `host:port, for example ${DEFAULT_HTTP}`,
    );
  }
  // A listener on all addresses also listens on loopback.
  return configured.replace(/^(?:0\.0\.0\.0|\[::\]):/, '127.0.0.1:');
}

async function ask(url: string, signal: AbortSignal, tls?: ConnectionOptions): Promise<Answer> {
  const isNear = tls === undefined && isLoopback(new URL(url).hostname);
  const timeoutMs = isNear ? TIMEOUT_MS : SLOW_LINK_TIMEOUT_MS;
  const late = AbortSignal.timeout(timeoutMs);
  try {
    const options = { ...tls, agent: false, signal: AbortSignal.any([signal, late]) };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      (tls === undefined ? get : getWithTls)(url, options, resolve).on('error', reject);
    });
    return { status: response.statusCode, reason: reasonOf(await textOf(response)) };
  } catch (error) {
    signal.throwIfAborted();
    throw new CommandError(
      `${url} ${whyNot(asError(error), late.aborted ? timeoutMs : undefined)}`,
      undefined,
      {
        cause: error,
      },
    );
  }
}

const isTlsAlert = (error: unknown): boolean =>
  error instanceof Error &&
  'rawPacket' in error &&
  Buffer.isBuffer(error.rawPacket) &&
  error.rawPacket[0] === TLS_ALERT;

function whyNot(
  { code = '', message }: NodeJS.ErrnoException,
  waitedMs: number | undefined,
): string {
  if (waitedMs !== undefined) {
    return (
      `did not answer within ${waitedMs} ms: the broker hangs or cannot be reached from here, or ` +
      'another program uses that port'
    );
  }
  if (code === 'ECONNREFUSED') {
    return (
      'refused the connection: the broker is starting or stopped, or its listener.http is different ' +
      '(set it with --http)'
    );
  }
  if (code === 'ENOTFOUND') return 'has an unknown host name; correct it with --http';
  if (code === 'EPROTO') return 'does not speak TLS; leave out --tls and --ca';
  if (/CERT|UNABLE_TO/.test(code))
    return `has a certificate that is not accepted (${message}); check --ca and --http`;
  return `gave no usable answer: ${message}; is it the HTTP listener of a broker (--http)?`;
}

/** Extracts `reason` from the JSON response to a failed health check. Any other response is quoted as text. */
function reasonOf(text: string): string {
  try {
    const { reason } = JSON.parse(text) as { readonly reason?: unknown };
    if (typeof reason === 'string') return reason;
  } catch {
    // The answer is not JSON, so it is not from a broker.
  }
  return `an unexpected answer: ${text.slice(0, 200)}`;
}
