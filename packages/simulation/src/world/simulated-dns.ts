/**
 * Simulates IP addresses and DNS. By default a host's address is simply its name, and never changes.
 * The hosts that are passed to `changeAtRestarts` act like containers instead:
 *
 *     has an address ──its process ends──▶ has none, and its name is unknown ──it boots──▶ has another
 *
 * Packets to an unused address get no reply. Each host caches its DNS answers, including negative
 * ones, and refreshes each of them once per TTL, at a different time than other hosts.
 */
import { currentSimulationObserver } from './observer.ts';
import type { Prng } from './prng.ts';
import type { VirtualTimeScheduler } from './scheduler.ts';

export interface SimulatedDnsChurnSettings {
  /** The TTL of DNS: how long a host may keep using a cached answer. */
  readonly ttlMs: number;
  /** The chance that a restart changes the address. */
  readonly changeChance: number;
  /** The chance that the new address is one that a host has given up, as is usual with Docker. */
  readonly reuseChance: number;
}

interface DnsRecord {
  readonly sinceMs: number;
  /** The IP address that the host name resolves to, or undefined if DNS has no entry for it. */
  readonly ip: string | undefined;
}

export class SimulatedDns {
  readonly #scheduler: VirtualTimeScheduler;
  readonly #prng: Prng;
  /** The hosts whose IP addresses change, each with the history of its DNS entries, newest first. */
  readonly #hosts: Map<string, SimulatedDnsChurnSettings & { readonly records: DnsRecord[] }> =
    new Map();
  /** Maps each IP address that was released or newly assigned to its current host, or to undefined if it is free. */
  readonly #holders: Map<string, string | undefined> = new Map();
  /** For hosts in a network of their own, the hosts that some names mean there. */
  readonly #aliases: Map<string, ReadonlyMap<string, string>> = new Map();

  constructor(scheduler: VirtualTimeScheduler, prng: Prng) {
    this.#scheduler = scheduler;
    this.#prng = prng;
  }

  changeAtRestarts(hosts: readonly string[], changes: SimulatedDnsChurnSettings): void {
    for (const ip of hosts)
      this.#hosts.set(ip, { ...changes, records: [{ sinceMs: -Infinity, ip }] });
  }

  /** Lets names mean other hosts for these `askers`, as in a staging network with the names of production. */
  alias(askers: readonly string[], hostsByName: ReadonlyMap<string, string>): void {
    for (const asker of askers) this.#aliases.set(asker, hostsByName);
  }

  /** The host that `asker` means by a name. */
  hostMeantBy(asker: string, name: string): string {
    return this.#aliases.get(asker)?.get(name) ?? name;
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
    if (host === undefined) return this.hostMeantBy(asker, name);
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

  /** Assigns an IP address to a booting host that has none. Returns whether another host had it before. */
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
    currentSimulationObserver()?.note(
      sinceMs,
      'fault',
      name,
      `its address is now: ${ip ?? 'none'}`,
    );
  }
}
