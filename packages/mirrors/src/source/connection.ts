/**
 * A connection to a broker of the source, for one request at a time. Only silence times out, so a
 * large response may take as long as its bytes keep arriving. Received bytes are copied once.
 */
import { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import type {
  InjectableIoPorts,
  Socket,
  SocketEvents,
  SocketTls,
  TimerHandle,
} from '@relevo/base/ports';
import type { MirrorSourceCredentialProviders } from '@relevo/domain/source-logins';
import { requestFrame } from '@relevo/kafka-protocol/frames';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import type { ApiVersion } from '@relevo/kafka-protocol/gen/api-versions-response';
import { ApiVersionsApi, FetchApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import type { ApiMessages } from '@relevo/kafka-protocol/gen/apis';
import { MIRROR_CLIENT_ID } from '@relevo/kafka-protocol/mirror-source-api';
import { Decoder } from '@relevo/kafka-protocol/wire';
import { MirrorSourceError, UnsupportedApiError } from './source.ts';

const SETUP_TIMEOUT_MS = 5_000;
const SILENCE_MS = 15_000;
/**
 * A connection that was idle for longer is not reused, because load balancers forget idle
 * connections without closing them.
 */
const IDLE_MS_MAX = 120_000;
const RESPONSE_BYTES_MAX = 100 * 1024 * 1024;
/** A response starts with its size and its correlation id. */
const HEAD_BYTES = 8;
const OTHER_PROTOCOL = 'answers in another protocol';

/** A login or a token is replaced when this part of its lifetime has passed. */
export const LOGIN_RENEWAL_LIFETIME_FRACTION = 0.8;

export interface MirrorSourceIoPorts extends Pick<
  InjectableIoPorts,
  'sockets' | 'timers' | 'clock' | 'random' | 'cryptography'
> {
  readonly sourceLogins?: MirrorSourceCredentialProviders | undefined;
  /** The hosts at which a mirror may log in with this broker's own AWS credentials (`mirror.aws.identity.hosts`). */
  readonly awsIdentityHosts?: readonly string[];
}

/** Whether a broker's ApiVersions response (`all`) lists the API with at least this version. */
export const supportsApiVersion = (
  all: readonly ApiVersion[],
  api: { readonly key: number },
  version: number,
): boolean => all.some((one) => one.apiKey === api.key && one.maxVersion >= version);

export class SourceUnreachableError extends MirrorSourceError {}
export class SourceDisconnectedError extends MirrorSourceError {}
export class LoginThrottledError extends MirrorSourceError {}
export class OversizedResponseError extends MirrorSourceError {}

export interface SourceCallOptions {
  readonly versionMax?: number | undefined;
  /** How long the broker may hold the request back, as in a long poll. It extends the timeout. */
  readonly waitMs?: number;
  readonly timeoutMs?: number;
  readonly bytesMax?: number;
  /** A troubleshooting hint, appended to the error message if no valid response arrives. */
  readonly advice?: string;
}

interface Pending extends SourceCallOptions {
  readonly resolve: (body: Uint8Array) => void;
  readonly reject: (error: MirrorSourceError) => void;
  head: Buffer;
  body?: Uint8Array;
  filled: number;
}

export class SourceConnection {
  readonly address: string;
  /** No request should start after this time, for example because the login ends (KIP-368). */
  expiresMs: number = Infinity;
  /** The broker reads nothing from this connection before this time (KIP-219). */
  throttledUntilMs: number = -Infinity;
  readonly #deps: MirrorSourceIoPorts;
  #versions: readonly ApiVersion[] = [{ apiKey: ApiVersionsApi.key, minVersion: 0, maxVersion: 0 }];
  #socket: Socket | undefined;
  #timer: TimerHandle | undefined;
  #pending: Pending | undefined;
  #failure: MirrorSourceError | undefined;
  #correlationId = 0;
  #activeMs = 0;

  constructor(address: string, deps: MirrorSourceIoPorts) {
    this.address = address;
    this.#deps = deps;
  }

  get isUsable(): boolean {
    const endMs = Math.min(this.expiresMs, this.#activeMs + IDLE_MS_MAX);
    return !this.#failure && this.#deps.clock.monotonicMs() < endMs;
  }

  async open(tls: SocketTls | undefined): Promise<void> {
    const connected = (socket: Socket): SocketEvents => {
      this.#socket = socket;
      if (this.#failure) socket.destroy();
      const onEnd = (): void => this.close('has closed the connection', SourceDisconnectedError);
      return { onBytes: (bytes) => this.#receive(bytes), onEnd };
    };
    try {
      await this.#deps.sockets.connect(this.address, SETUP_TIMEOUT_MS, connected, tls);
    } catch (error) {
      throw new SourceUnreachableError(errorMessageOf(error), { cause: error });
    }
    const need = tls ? 'a client certificate that it trusts' : 'TLS (security.protocol)';
    const advice = `check that this is a port for Kafka's protocol, and whether it needs ${need}`;
    const options = { timeoutMs: SETUP_TIMEOUT_MS, advice };
    this.#versions = (await this.call(ApiVersionsApi, () => apiVersionsRequest(), options)).apiKeys;
    if (
      !supportsApiVersion(this.#versions, FetchApi, 11) ||
      !supportsApiVersion(this.#versions, MetadataApi, 7)
    )
      throw this.error(
        'lacks Fetch 11 or Metadata 7: a mirror needs a broker of Kafka 2.3 or later, not a controller',
      );
  }

  async call<Request, Response>(
    api: ApiMessages<Request, Response>,
    request: (version: number) => Request,
    options: SourceCallOptions,
  ): Promise<Response> {
    if (this.#failure) throw this.#failure;
    const { clock } = this.#deps;
    const theirs = this.#versions.find((one) => one.apiKey === api.key);
    const [oldest, newest] = api.request.versions;
    const version = Math.min(newest, theirs?.maxVersion ?? -1, options.versionMax ?? newest);
    if (version < Math.max(oldest, theirs?.minVersion ?? 0))
      throw this.error(
        `has no version of Kafka's API ${api.key} that a mirror can use`,
        UnsupportedApiError,
      );
    const header = { apiKey: api.key, version, correlationId: ++this.#correlationId };
    const frame = requestFrame(api.request, request(version), {
      ...header,
      clientId: MIRROR_CLIENT_ID,
    });
    const body = await new Promise<Uint8Array>((resolve, reject) => {
      this.#pending = { ...options, resolve, reject, head: Buffer.alloc(0), filled: 0 };
      this.#activeMs = Math.max(clock.monotonicMs(), this.throttledUntilMs);
      this.#watch((options.timeoutMs ?? SILENCE_MS) + (options.waitMs ?? 0));
      this.#socket?.send([frame]);
    });
    try {
      const tags = new Decoder(body, true);
      if (version >= api.response.flexibleFrom && api.key !== ApiVersionsApi.key) tags.skipTagged();
      const response = api.response.decodeFrom(body, tags.position, version);
      if (response instanceof Object && 'throttleTimeMs' in response)
        this.throttledUntilMs = clock.monotonicMs() + Number(response.throttleTimeMs);
      return response;
    } catch (error) {
      throw this.error(`has sent an invalid response to API ${api.key}: ${errorMessageOf(error)}`);
    }
  }

  error(what: string, Kind: typeof MirrorSourceError = MirrorSourceError): MirrorSourceError {
    return new Kind(`the source at ${this.address} ${what}`);
  }

  close(what = 'is no longer in use', Kind: typeof MirrorSourceError = MirrorSourceError): void {
    const advice = this.#pending?.advice;
    this.#failure ??= this.error(advice === undefined ? what : `${what}; ${advice}`, Kind);
    this.#finish()?.reject(this.#failure);
    this.#socket?.destroy();
  }

  #finish(): Pending | undefined {
    const pending = this.#pending;
    this.#pending = undefined;
    this.#timer?.cancel();
    return pending;
  }

  #watch(timeoutMs: number): void {
    const leftMs = this.#activeMs + timeoutMs - this.#deps.clock.monotonicMs();
    if (leftMs < 1) this.close(`has not answered for ${timeoutMs} ms`);
    else this.#timer = this.#deps.timers.after(leftMs, () => this.#watch(timeoutMs));
  }

  #receive(bytes: Uint8Array): void {
    const pending = this.#pending;
    if (pending === undefined) return this.close(OTHER_PROTOCOL);
    this.#activeMs = this.#deps.clock.monotonicMs();
    const rest = bytes.subarray(HEAD_BYTES - pending.head.length);
    if (pending.body === undefined) {
      pending.head = Buffer.concat([pending.head, bytes.subarray(0, bytes.length - rest.length)]);
      if (pending.head.length < HEAD_BYTES) return;
      const size = pending.head.readInt32BE(0) - 4;
      if (size < 0 || pending.head.readInt32BE(4) !== this.#correlationId)
        return this.close(OTHER_PROTOCOL);
      if (size > (pending.bytesMax ?? RESPONSE_BYTES_MAX))
        return this.close(
          `sends a response of ${size} bytes, which is too large`,
          OversizedResponseError,
        );
      pending.body = Buffer.allocUnsafe(size);
    }
    if (pending.filled + rest.length > pending.body.length) return this.close(OTHER_PROTOCOL);
    pending.body.set(rest, pending.filled);
    pending.filled += rest.length;
    if (pending.filled === pending.body.length) this.#finish()?.resolve(pending.body);
  }
}
