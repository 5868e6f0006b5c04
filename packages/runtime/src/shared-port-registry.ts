/** Keeps a `SharedPort` for each listen address that has TLS, several protocols, or PROXY protocol headers. */
import { BlockList, isIPv6 } from 'node:net';
import type { Socket } from 'node:net';
import { SharedPort } from './shared-port.ts';
import type { PortTls } from './shared-port.ts';

export interface SharedPortRegistryOptions {
  /** One address that serves gRPC, HTTP and Kafka clients together. Default: each protocol has its own port. */
  readonly sharedAddress?: string | undefined;
  /** The TLS settings of each listen address. Default: no port has TLS. */
  readonly tls?: ReadonlyMap<string, PortTls>;
  /** IP addresses and CIDR ranges whose PROXY headers are believed. Default: none. */
  readonly trustedProxies?: readonly string[];
}

export class SharedPortRegistry {
  readonly #options: SharedPortRegistryOptions;
  readonly #proxies = new BlockList();
  readonly #shared: SharedPort | undefined;

  constructor(options: SharedPortRegistryOptions = {}) {
    this.#options = options;
    for (const range of options.trustedProxies ?? []) {
      const [host = '', bits] = range.split('/');
      if (bits === undefined) this.#proxies.addAddress(host, familyOf(host));
      else this.#proxies.addSubnet(host, Number(bits), familyOf(host));
    }
    const { sharedAddress } = options;
    this.#shared = sharedAddress === undefined ? undefined : this.#port(sharedAddress);
  }

  isShared(address: string): boolean {
    return address === this.#options.sharedAddress;
  }

  /** Returns the `SharedPort` for an address, or undefined if the protocol's server should bind it itself. */
  at(address: string): SharedPort | undefined {
    const { sharedAddress, tls, trustedProxies = [] } = this.#options;
    if (address === sharedAddress) return this.#shared;
    return tls?.has(address) === true || trustedProxies.length > 0
      ? this.#port(address)
      : undefined;
  }

  #port(address: string): SharedPort {
    const isTrustedProxy = ({ remoteAddress = '' }: Socket): boolean =>
      this.#proxies.check(remoteAddress, familyOf(remoteAddress));
    return new SharedPort(address, { tls: this.#options.tls?.get(address), isTrustedProxy });
  }
}

const familyOf = (host: string): 'ipv4' | 'ipv6' => (isIPv6(host) ? 'ipv6' : 'ipv4');
