/**
 * Logs clients that connect under a name that this node does not advertise. They are redirected to
 * the advertised address, which they may be unable to reach. Each such name is logged once, with
 * the setting to change.
 */
import { hasHostName, kubernetesDomainOf } from '@relevo/base/host-port';
import type { Logger, CallContext } from '@relevo/base/ports';
import type { AdvertisedListener } from '@relevo/controller/parts/brokers';

/** At most this many unadvertised host names are logged, so clients cannot flood the log with made-up names. */
const NAMES_MAX = 64;
/** Matches loopback addresses, which mean a different host for each client. */
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\]):\d+$/i;

export class UnadvertisedHostHints {
  readonly #logger: Logger;
  readonly #advertised: readonly AdvertisedListener[];
  readonly #seen = new Set<string>();

  constructor(logger: Logger, advertised: readonly AdvertisedListener[]) {
    this.#logger = logger;
    this.#advertised = advertised;
  }

  /** Logs a hint if a client's metadata request came through an address that this node does not advertise. */
  reached({ authority, listener }: CallContext): void {
    const advertised = this.#advertised.find((own) => own.listener === listener)?.address;
    if (advertised === undefined || authority === '' || authority === advertised) return;
    if (isServiceBeside(advertised, authority)) return;
    const key = `${listener} ${authority}`;
    if (this.#seen.has(key) || this.#seen.size >= NAMES_MAX) return;
    this.#seen.add(key);
    this.#logger.info('reached under a name that is not advertised', {
      listener,
      name: authority,
      advertised,
      hint:
        `clients that connect to ${authority} are redirected to ${advertised}. If they cannot reach ${advertised}: ` +
        this.#configAdvice(listener, authority),
    });
  }

  /**
   * Advises how to configure the node for clients that dial `name`. It gives the complete value of
   * advertised.grpc, which must list all listeners. The inter-broker listener keeps its address.
   */
  #configAdvice(listener: string, name: string): string {
    const further = [...this.#advertised, { listener: 'NAME', address: name }];
    const ownListener =
      `add another listener for these clients: add NAME://0.0.0.0:PORT to listener.grpc, make ${name} ` +
      `point to it, and set advertised.grpc to ${listed(further)}`;
    if (LOOPBACK.test(name)) return ownListener;
    if (this.#advertised.length === 1) {
      return `set advertised.grpc to ${name} if the other brokers can reach this one there; otherwise ${ownListener}`;
    }
    const replaced = this.#advertised.map((own) =>
      own.listener === listener ? { ...own, address: name } : own,
    );
    return (
      `set advertised.grpc to ${listed(replaced)}. But if the brokers use the listener ${listener} among ` +
      `themselves (inter.broker.listener.name), ${ownListener}`
    );
  }
}

/** Whether the address that a client dialed (`name`) looks like a Kubernetes Service in this pod's namespace. */
function isServiceBeside(pod: string, name: string): boolean {
  const domain = kubernetesDomainOf(pod)?.split('.');
  if (domain === undefined || !hasHostName(name)) return false;
  const [, ...labels] = name.replace(/\.?:\d+$/, '').split('.');
  return labels.slice(0, domain.length).every((label, at) => label === domain[at]);
}

const listed = (addresses: readonly AdvertisedListener[]): string =>
  addresses.map(({ listener, address }) => `${listener}://${address}`).join(', ');
