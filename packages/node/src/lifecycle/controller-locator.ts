/**
 * Finds the active controller. It tries the address that the last error redirected to, then the one
 * in the metadata, and then each controller in turn, since a standby can name the active one.
 */
import { controllerHint } from '../controller/controller-errors.ts';
import type { ControllerInfo } from '../metadata/metadata-publisher.ts';

export class ControllerLocator {
  readonly #addresses: () => readonly string[];
  readonly #known: () => ControllerInfo | undefined;
  #next = 0;
  #hint: string | undefined;
  /** The active controller according to this node's metadata, if a call to it has failed. It is then skipped. */
  #suspectedDown: ControllerInfo | undefined;

  constructor(options: {
    /** host:port of every controller; at least one. */
    readonly addresses: () => readonly string[];
    readonly known: () => ControllerInfo | undefined;
  }) {
    this.#addresses = options.addresses;
    this.#known = options.known;
  }

  address(): string {
    if (this.#hint !== undefined) return this.#hint;
    const known = this.#known();
    if (known !== undefined && known !== this.#suspectedDown) return known.address;
    const addresses = this.#addresses();
    const address = addresses[this.#next % addresses.length];
    if (address === undefined) throw new RangeError('a broker needs the address of a controller');
    return address;
  }

  /**
   * Reports that a call to the controller at `address` has failed. Returns true if the error names
   * a different controller, which may be tried at once.
   */
  failed(address: string, error: unknown): boolean {
    const hint = controllerHint(error);
    const better = hint !== undefined && hint !== address;
    if (this.#hint === undefined) this.#suspectedDown = this.#known();
    if (!better && this.#hint === undefined) this.#next++;
    this.#hint = better ? hint : undefined;
    return better;
  }

  /** Notes that the controller at `address` has answered, so that further calls go to it too. */
  succeeded(address: string): void {
    const known = this.#known();
    this.#hint = known?.address === address ? undefined : address;
    if (this.#hint === undefined) this.#suspectedDown = undefined;
  }

  /** Forgets earlier redirects and failures. Call it when the metadata names another controller. */
  moved(): void {
    this.#hint = undefined;
    this.#suspectedDown = undefined;
  }
}
