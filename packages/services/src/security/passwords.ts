/**
 * Looks up users' credentials, and verifies plaintext passwords. That needs PBKDF2, which shares
 * its thread pool with the fsyncs of logs. So one hash runs at a time, and a correct password is
 * remembered as a digest for as long as its credential is current.
 */
import { Buffer } from 'node:buffer';
import { ApiError } from '@relevo/base/errors';
import type { InjectableIoPorts } from '@relevo/base/ports';
import {
  SCRAM_ITERATIONS_MIN,
  SCRAM_SALT_BYTES,
  SCRAM_MECHANISMS,
  scramHashNameOf,
  scramKeys,
} from '@relevo/base/scram';
import type { ScramMechanism } from '@relevo/base/scram';
import { credentialKey } from '@relevo/controller/parts/security';
import type { UserScramCredential, SecurityState } from '@relevo/controller/parts/security';

export const ADMIN_USER = 'admin';
/** Limits for the password checks that wait to be hashed: from one address, and from all. */
const WAITING_PER_HOST_MAX = 64;
const WAITING_MAX = 1024;

export interface PasswordVerifierDeps extends Pick<InjectableIoPorts, 'cryptography' | 'random'> {
  readonly image: () => SecurityState;
  readonly clusterSecrets: readonly Uint8Array[];
  readonly adminPassword?: string | undefined;
}

export const toBase64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
export const fromBase64 = (text: string): Uint8Array => Buffer.from(text, 'base64');

export class PasswordVerifier {
  readonly #deps: PasswordVerifierDeps;
  readonly #ofAdmin = new Map<ScramMechanism, UserScramCredential>();
  readonly #digests = new WeakMap<UserScramCredential, Uint8Array>();
  /** The password checks that are queued or running, by the digest of credential and password. */
  readonly #waiting = new Map<
    string,
    { readonly host: string; readonly isRight: Promise<boolean> }
  >();
  #last: Promise<unknown> = Promise.resolve();
  #digestKey: Uint8Array | undefined;

  constructor(deps: PasswordVerifierDeps) {
    this.#deps = deps;
  }

  /** Hashes the admin's password. */
  async start(): Promise<void> {
    const { adminPassword, cryptography } = this.#deps;
    if (adminPassword === undefined) return;
    for (const mechanism of SCRAM_MECHANISMS) {
      const blank = this.decoy(ADMIN_USER, mechanism);
      const salted = await cryptography.pbkdf2(
        scramHashNameOf(mechanism),
        adminPassword,
        fromBase64(blank.salt),
        blank.iterations,
      );
      this.#ofAdmin.set(mechanism, { ...blank, ...this.keysOf(mechanism, salted) });
    }
  }

  /** Whether this is the admin user, whose password comes from `sasl.admin.password.file`. */
  isAdmin(user: string): boolean {
    return user === ADMIN_USER && this.#deps.adminPassword !== undefined;
  }

  /**
   * Returns the user's SCRAM credential for the mechanism, or for any mechanism if none is given.
   */
  find(user: string, mechanism?: ScramMechanism): UserScramCredential | undefined {
    if (mechanism === undefined)
      return this.find(user, 'SCRAM-SHA-256') ?? this.find(user, 'SCRAM-SHA-512');
    if (this.isAdmin(user)) return this.#ofAdmin.get(mechanism);
    return this.#deps.image().credentials.get(credentialKey({ user, mechanism }));
  }

  isCurrent({ user, mechanism, storedKey }: UserScramCredential): boolean {
    return this.find(user, mechanism)?.storedKey === storedKey;
  }

  /**
   * Returns a made-up credential that matches no password. Its salt is always the same for a name,
   * so that an unknown user looks like a known one.
   */
  decoy(user: string, mechanism: ScramMechanism): UserScramCredential {
    const { cryptography, clusterSecrets } = this.#deps;
    const salt = cryptography.hmac(
      'sha512',
      clusterSecrets[0] ?? this.#key,
      `salt ${mechanism} ${user}`,
    );
    return {
      user,
      mechanism,
      iterations: SCRAM_ITERATIONS_MIN,
      salt: toBase64(salt.subarray(0, SCRAM_SALT_BYTES)),
      storedKey: '',
      serverKey: '',
    };
  }

  keysOf(
    mechanism: ScramMechanism,
    saltedPassword: Uint8Array,
  ): Pick<UserScramCredential, 'storedKey' | 'serverKey'> {
    const { storedKey, serverKey } = scramKeys(this.#deps.cryptography, mechanism, saltedPassword);
    return { storedKey: toBase64(storedKey), serverKey: toBase64(serverKey) };
  }

  /**
   * Whether the password matches the credential. Throws LOGIN_UNAVAILABLE if too many checks wait.
   */
  matches(
    credential: UserScramCredential,
    password: string,
    host: string,
  ): boolean | Promise<boolean> {
    const { cryptography } = this.#deps;
    const digest = cryptography.hmac('sha256', this.#key, credential.storedKey + password);
    const known = this.#digests.get(credential);
    if (known !== undefined) return cryptography.isEqual(known, digest);
    const key = toBase64(digest);
    const running = this.#waiting.get(key);
    if (running !== undefined) return running.isRight;
    const ofHost = [...this.#waiting.values()].filter((one) => one.host === host);
    if (this.#waiting.size >= WAITING_MAX || ofHost.length >= WAITING_PER_HOST_MAX) {
      throw new ApiError(
        'LOGIN_UNAVAILABLE',
        'too many logins wait for their check: try again, or use SCRAM',
      );
    }
    const isRight = this.#last.then(async () => {
      const { mechanism, salt, iterations, storedKey } = credential;
      const salted = await cryptography.pbkdf2(
        scramHashNameOf(mechanism),
        password,
        fromBase64(salt),
        iterations,
      );
      const isSame = cryptography.isEqual(
        scramKeys(cryptography, mechanism, salted).storedKey,
        fromBase64(storedKey),
      );
      if (isSame) this.#digests.set(credential, digest);
      return isSame;
    });
    this.#waiting.set(key, { host, isRight });
    this.#last = Promise.allSettled([isRight]).then(() => this.#waiting.delete(key));
    return isRight;
  }

  get #key(): Uint8Array {
    return (this.#digestKey ??= this.#deps.random.bytes(32));
  }
}
