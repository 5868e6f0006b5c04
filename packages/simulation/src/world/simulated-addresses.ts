/**
 * IP addresses and DNS. A host keeps its first address, which is written as its name, unless
 * `changeAtRestarts` names it. Such a host acts like a container:
 *
 *     has an address ──its process ends──▶ has none, and its name is unknown ──it boots──▶ has another
 *
 * An address without a host is silent. Each host caches what DNS says of each other name, also that
 * the name is unknown, and renews that once per TTL at a moment of its own.
 */
import { observer } from './observer.ts';
import type { Prng } from './prng.ts';
import type { Scheduler } from './scheduler.ts';

export interface AddressChanges {
  /** A cached answer of DNS is at most this old. */
  readonly ttlMs: number;
  /** The chance that a restart changes the address. */
  readonly changeChance: number;
  /** The chance that the new address is one that a host has given up, as is usual with Docker. */
  readonly reuseChance: number;
}

interface DnsRecord {
  readonly sinceMs: number;
  /** Undefined: the name is unknown. */
  readonly ip: string | undefined;
}

export class SimulatedAddresses {
  readonly #scheduler: Scheduler;
  readonly #prng: Prng;
  /** The hosts whose addresses change, each with its records, newest first. */
  readonly #hosts: Map<string, AddressChanges & { readonly records: DnsRecord[] }> = new Map();
  /** The host of each address that has changed hands. Undefined: the address is free. */
  readonly #holders: Map<string, string | undefined> = new Map();

  constructor(scheduler: Scheduler, prng: Prng) {
    this.#scheduler = scheduler;
    this.#prng = prng;
  }

  changeAtRestarts(hosts: readonly string[], changes: AddressChanges): void {
    for (const ip of hosts)
      this.#hosts.set(ip, { ...changes, records: [{ sinceMs: -Infinity, ip }] });
  }

  mayChange(name: string): boolean {
    return this.#hosts.has(name);
  }

  /** The address that a host has now. */
  of(name: string): string | undefined {
    return this.resolve(name, name);
  }

  /** The name of the host that has this address now. */
  holderOf(ip: string): string | undefined {
    return this.#holders.has(ip) ? this.#holders.get(ip) : ip;
  }

  /** The address that the host `asker` gets for a name. A host always knows its own. */
  resolve(asker: string, name: string): string | undefined {
    const host = this.#hosts.get(name);
    if (host === undefined) return name;
    const { nowMs } = this.#scheduler;
    const phaseMs = this.#prng.split(`${asker}>${name}`).between(0, host.ttlMs);
    const ageMs = asker === name ? 0 : (nowMs + phaseMs) % host.ttlMs;
    return host.records.find(({ sinceMs }) => sinceMs <= nowMs - ageMs)?.ip;
  }

  /** The process of a host has ended, so the host may lose its address. */
  stopped(name: string): void {
    const ip = this.of(name);
    if (ip === undefined || !this.#prng.chance(this.#hosts.get(name)?.changeChance ?? 0)) return;
    this.#holders.set(ip, undefined);
    this.#publish(name, undefined);
  }

  /** Gives a host an address if it has none, and returns what kind it got. */
  booted(name: string): 'new' | 'reused' | undefined {
    const host = this.#hosts.get(name);
    if (host === undefined || this.of(name) !== undefined) return undefined;
    const free = [...this.#holders.keys()].filter(
      (ip) => this.holderOf(ip) === undefined && !host.records.some((own) => own.ip === ip),
    );
    const isReused = free.length > 0 && this.#prng.chance(host.reuseChance);
    const ip = isReused ? this.#prng.pick(free) : `ip-${this.#holders.size}`;
    this.#holders.set(ip, name);
    this.#publish(name, ip);
    return isReused ? 'reused' : 'new';
  }

  #publish(name: string, ip: string | undefined): void {
    const sinceMs = this.#scheduler.nowMs;
    this.#hosts.get(name)?.records.unshift({ sinceMs, ip });
    observer()?.note(sinceMs, 'fault', name, `its address is now: ${ip ?? 'none'}`);
  }
}
