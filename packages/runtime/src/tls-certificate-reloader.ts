/**
 * Reloads a node's TLS files when they change. It polls them, because file watchers miss how
 * Kubernetes updates secrets, and waits until two polls agree. New files are rejected if they have
 * a problem that the current ones do not have. At startup, such problems are only logged.
 */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { errorMessageOf } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import { tlsFilePaths, certificateValidFromMs, parseTlsFiles } from './tls-files.ts';
import type { TlsMaterial, TlsSettings } from './tls-files.ts';
import { tlsFileProblems } from './tls-problems.ts';

const POLL_MS = 250;
/** A margin after a certificate's start time, because OpenSSL reads the clock in whole seconds. */
const CLOCK_LAG_MS = 1000;

/** The bytes of each TLS file, in the order of `tlsFilePaths`. A string says why that file cannot be read. */
type Contents = readonly (Uint8Array | string)[];

export class TlsCertificateReloader {
  readonly #settings: TlsSettings;
  readonly #logger: Logger;
  readonly #onChange: (before: TlsMaterial) => void;
  readonly #timer: NodeJS.Timeout;
  #material: TlsMaterial;
  #refusal: string | undefined;
  /** The contents of the TLS files at the last poll. `#handled` has the contents last accepted or refused. */
  #polled: string;
  #handled: string | undefined;
  /** When to try the rejected TLS files again, because a certificate in them becomes valid then. */
  #retryMs = Infinity;

  /** Throws an Error that says what is wrong with the files. */
  constructor(settings: TlsSettings, logger: Logger, onChange: (before: TlsMaterial) => void) {
    this.#settings = settings;
    this.#logger = logger;
    this.#onChange = onChange;
    const contents = tlsFilePaths(settings.files).map((path) => readFileSync(path));
    this.#polled = contents.join();
    this.#material = parseTlsFiles(settings, contents);
    this.#timer = setTimeout(
      () => void this.#poll().then(() => this.#timer.refresh()),
      POLL_MS,
    ).unref();
  }

  get material(): TlsMaterial {
    return this.#material;
  }

  /** Why the TLS files on disk were rejected, or undefined if they are in use. */
  get refusal(): string | undefined {
    return this.#refusal;
  }

  close(): void {
    clearTimeout(this.#timer);
  }

  async #poll(): Promise<void> {
    const paths = tlsFilePaths(this.#settings.files);
    const contents = await Promise.all(paths.map((path) => readFile(path).catch(errorMessageOf)));
    const before = this.#polled;
    this.#polled = contents.join();
    if (this.#polled !== before) return;
    if (this.#polled === this.#handled && Date.now() < this.#retryMs) return;
    this.#handled = this.#polled;
    this.#retryMs = Infinity;
    const refusal = await this.#adopt(contents);
    if (refusal !== undefined) {
      // Try the new certificate and the new CA file separately, so that a bad one of them does not
      // hold up the other.
      await this.#adoptHalf(contents, this.#material.contents);
      await this.#adoptHalf(this.#material.contents, contents);
      this.#logger.warn('the changed TLS files are not used until they are complete', {
        reason: refusal,
        do: 'correct them before the next restart, which uses them as they are',
      });
    }
    this.#refusal = refusal;
  }

  async #adoptHalf(identity: Contents, authorities: Contents): Promise<void> {
    const contents = [...identity.slice(0, 2), ...authorities.slice(2)];
    const tried = [this.#polled, this.#material.contents.join()];
    if (!tried.includes(contents.join())) await this.#adopt(contents);
  }

  /** Switches to these contents of the TLS files. Returns the reason if they are rejected. */
  async #adopt(contents: Contents): Promise<string | undefined> {
    if (!contents.every((one) => typeof one !== 'string'))
      return contents.find((one) => typeof one === 'string');
    const working = this.#material;
    const isChanged = contents.join() !== working.contents.join();
    try {
      const next = isChanged ? parseTlsFiles(this.#settings, contents) : working;
      const starts = [...next.chain, ...next.authorities].map(
        (one) => certificateValidFromMs(one) + CLOCK_LAG_MS,
      );
      this.#retryMs = Math.min(this.#retryMs, ...starts.filter((ms) => ms > Date.now()));
      const problems = await tlsFileProblems(next, working, this.#settings);
      if (isChanged) {
        const known = await tlsFileProblems(working, working, this.#settings);
        for (const [check, reason] of problems) if (!known.has(check)) return reason;
        this.#material = next;
        this.#onChange(working);
        this.#logger.info('loaded the changed TLS files', { validTo: next.leaf.validTo });
      }
      if (problems.size > 0)
        this.#logger.warn("peers may refuse this node's certificate", {
          reasons: [...problems.values()],
        });
      return undefined;
    } catch (error) {
      return errorMessageOf(error);
    }
  }
}
