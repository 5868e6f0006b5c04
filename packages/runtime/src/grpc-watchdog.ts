/**
 * Detects when an outgoing connection is dead, or when calls queue up at the peer's stream limit.
 *
 * While a process is frozen, as serverless functions are, a NAT may drop its connections. So the
 * watchdog pings the peer after a freeze. A late answer alone does not prove the connection dead,
 * as the peer may be slow. The connection is closed early only if the peer answers on a new one
 * first.
 */
import type { Http2Session } from 'node:http2';
import { setTimeout as sleep } from 'node:timers/promises';
import { GRPC_PEER_IP_RECHECK_INTERVAL_MS } from './grpc-options.ts';
import { KeepalivePinger } from './grpc-pings.ts';

/** A longer gap between two checks means that the process was frozen or blocked. */
const FROZEN_MS = 2000;
/** How long to wait for a ping's answer, both before and after testing the peer with a new connection. */
const HEAD_START_MS = 300;
/** How many checks in a row must find calls waiting at the peer's HTTP/2 stream limit before that is reported. */
const CHECKS_AT_LIMIT = 3;
const REPORT_GROWTH = 10;

export interface GrpcStreamLimitBacklog {
  readonly limit: number;
  readonly waiting: number;
}

interface Watched {
  calls(): number;
  /** Whether the peer answers on a new connection. */
  isPeerAlive(): Promise<boolean>;
  onDead(why: string): void;
  onCallLimit(facts: GrpcStreamLimitBacklog): void;
}

export class GrpcConnectionWatchdog {
  readonly #watched: Watched;
  readonly #pings: KeepalivePinger;
  readonly #timer: NodeJS.Timeout;
  #session: Http2Session | undefined;
  /** When the watchdog last ran. It is wall-clock time, because the monotonic clock may miss a machine's freeze. */
  #checkedMs: number = Date.now();
  #wakeUps = 0;
  #checksAtLimit = 0;
  #reportAtChecks: number = CHECKS_AT_LIMIT;

  constructor(watched: Watched) {
    this.#watched = watched;
    this.#pings = new KeepalivePinger({
      onSilence: (silentMs) => this.#giveUp(`no answer to a ping for ${silentMs} ms`),
    });
    this.#timer = setInterval(() => this.#check(), GRPC_PEER_IP_RECHECK_INTERVAL_MS).unref();
  }

  use(session: Http2Session | undefined): void {
    if (session === undefined || session === this.#session) return;
    this.#session = session;
    this.#pings.setSession(session);
  }

  stop(): void {
    this.#session = undefined;
    this.#pings.stop();
    clearInterval(this.#timer);
  }

  #giveUp(why: string): void {
    const session = this.#session;
    this.#watched.onDead(why);
    // Destroy the session, because a graceful close would wait for an answer that never comes.
    session?.destroy();
  }

  #check(): void {
    if (Date.now() - this.#checkedMs > FROZEN_MS) void this.#probeAfterFreeze();
    this.#checkedMs = Date.now();
    const limit = this.#session?.remoteSettings?.maxConcurrentStreams ?? Infinity;
    const waiting = this.#watched.calls() - limit;
    if (waiting <= 0) {
      this.#checksAtLimit = 0;
      this.#reportAtChecks = CHECKS_AT_LIMIT;
    } else if (++this.#checksAtLimit === this.#reportAtChecks) {
      this.#reportAtChecks *= REPORT_GROWTH;
      this.#watched.onCallLimit({ limit, waiting });
    }
  }

  async #probeAfterFreeze(): Promise<void> {
    const wakeUp = ++this.#wakeUps;
    let isAnswered = false;
    this.#pings.send(() => (isAnswered = true));
    const isInDoubt = (): boolean =>
      !isAnswered && wakeUp === this.#wakeUps && this.#session?.destroyed === false;
    await headStart();
    if (!isInDoubt()) return;
    // Any incoming byte proves the connection alive, even if the ping's answer is still on its way.
    const bytesRead = this.#session?.socket.bytesRead;
    if (!(await this.#watched.isPeerAlive())) return;
    await headStart();
    if (isInDoubt() && this.#session?.socket.bytesRead === bytesRead)
      this.#giveUp('it was lost while this process stood still');
  }
}

/** Gives a ping's answer time to arrive: sleeps, and then lets the event loop read the sockets once more. */
async function headStart(): Promise<void> {
  await sleep(HEAD_START_MS, undefined, { ref: false });
  await new Promise(setImmediate);
}
