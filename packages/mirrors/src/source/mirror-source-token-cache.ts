/**
 * The OAuth 2 access token of a mirror, from the client credentials grant (RFC 6749, section 4.4).
 * All connections share it. Errors never quote the endpoint's answer, which may contain a secret.
 */
import { Buffer } from 'node:buffer';
import { errorMessageOf } from '@relevo/base/errors';
import type { MirrorSource } from '@relevo/rpc/gen/client/mirrors';
import { LOGIN_RENEWAL_LIFETIME_FRACTION } from './connection.ts';
import type { MirrorSourceIoPorts } from './connection.ts';
import { MirrorSourceError } from './source.ts';

/** After a failed request or a refused token, the endpoint is left alone for this long. */
const RETRY_MS = 5_000;
/** The assumed lifetime of a token for which the endpoint names none. */
const LIFETIME_MS = 60_000;

export class MirrorSourceTokenCache {
  readonly #settings: MirrorSource;
  readonly #deps: MirrorSourceIoPorts;
  #request: Promise<string> | undefined;
  #last = { token: '', endMs: -Infinity };
  /** When to request a new OAuth token, on the monotonic clock. Infinity while a request is running. */
  #renewMs = -Infinity;

  constructor(settings: MirrorSource, deps: MirrorSourceIoPorts) {
    this.#settings = settings;
    this.#deps = deps;
  }

  current(): Promise<string> {
    if (this.#deps.clock.monotonicMs() >= this.#renewMs) this.#request = undefined;
    return (this.#request ??= this.#renew());
  }

  /** Renews the token soon, because the source has refused it. It may have been revoked. */
  refused(): void {
    this.#renewMs = Math.min(this.#renewMs, this.#deps.clock.monotonicMs() + RETRY_MS);
  }

  async #renew(): Promise<string> {
    const { clock } = this.#deps;
    const askedMs = clock.monotonicMs();
    this.#renewMs = Infinity;
    try {
      const { token, lifetimeMs } = await this.#requestToken();
      this.#last = { token, endMs: askedMs + lifetimeMs };
      this.#renewMs = askedMs + LOGIN_RENEWAL_LIFETIME_FRACTION * lifetimeMs;
    } catch (error) {
      this.#renewMs = clock.monotonicMs() + RETRY_MS;
      const why = error instanceof SyntaxError ? 'the answer is not JSON' : errorMessageOf(error);
      if (clock.monotonicMs() >= this.#last.endMs)
        throw new MirrorSourceError(`${this.#settings.tokenUrl} gives no token: ${why}`);
    }
    return this.#last.token;
  }

  async #requestToken(): Promise<{ token: string; lifetimeMs: number }> {
    const { tokenUrl, tokenScope: scope, tokenCa, username, password } = this.#settings;
    const { origin, pathname, search } = new URL(tokenUrl);
    const authorization = `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`;
    const answer = await this.#deps.sourceLogins?.postForm(
      { origin, path: pathname + search, authorization, ca: tokenCa || undefined },
      String(new URLSearchParams({ grant_type: 'client_credentials', ...(scope && { scope }) })),
    );
    if (answer === undefined) throw new Error('this broker cannot ask for one');
    if (answer.status !== 200)
      throw new Error(
        `HTTP ${answer.status}; check the URL, and the client's id, secret and scope`,
      );
    const { access_token: token, expires_in: seconds }: Record<string, unknown> =
      JSON.parse(answer.text) ?? {};
    if (typeof token !== 'string' || !/^[!-~]+$/.test(token))
      throw new Error('the answer has no access_token');
    return { token, lifetimeMs: Number(seconds) > 0 ? 1000 * Number(seconds) : LIFETIME_MS };
  }
}
