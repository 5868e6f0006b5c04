/**
 * Checks that the warnings and errors of brokers blame
 * the right broker. Only a broker whose disk was damaged may report its own logs as damaged or
 * offline. It reports each replica once, until the log is copied again or the broker restarts.
 */
import type { LogLine } from '../world/simulation-world.ts';

/** The message that a broker logs when one of its own replicas goes offline. */
const OFFLINE = 'a replica is offline';

/** Events by which a broker reports damage of its own. */
const OWN_DAMAGE: ReadonlySet<string> = new Set([
  OFFLINE,
  'a log is damaged: repairing it from other replicas',
  'repaired a damaged file of the quorum',
  'repaired a damaged file',
  'a damaged replica stays in use: no other replica can replace it',
  'a follower needs records that are damaged here',
  'this voter has lost its quorum log and has stopped voting',
  'an fsync failed: this broker stays fenced until it is restarted',
]);

export class LogLineChecker {
  /** The directories that brokers have logged as kept for inspection, in the form `broker-1 orders-0`. */
  readonly kept: Set<string> = new Set();
  /** Replicas reported as offline, by broker. */
  readonly #offline = new Map<string, Set<string>>();

  booted(host: string): void {
    this.#offline.delete(host);
  }

  *logged({ process, event, fields }: LogLine, isDamaged: boolean): Generator<string> {
    if (OWN_DAMAGE.has(event) && !isDamaged)
      yield `L4: ${process} reports damage, but its disk was not damaged: ${event} ${JSON.stringify(fields)}`;
    const { partition, from, to, partitions, names } = fields;
    if (event.startsWith('found partition directories') && Array.isArray(names)) {
      for (const each of names) this.kept.add(`${process} ${String(each)}`);
    }
    if (event === 'a partition directory was set aside' && typeof to === 'string') {
      this.kept.add(`${process} ${to.slice(to.lastIndexOf('/') + 1)}`);
    }
    const name = typeof partition === 'string' ? partition : typeof from === 'string' ? from : '';
    const known = this.#offline.getOrInsertComputed(process, () => new Set());
    if (event === OFFLINE) {
      if (known.has(name)) yield `L4: ${process} reported twice that ${name} is offline`;
      known.add(name);
    } else if (event === 'replica roles changed') {
      // A replica that has become leader or follower may be reported offline again, so forget its
      // earlier report. If the log line names no partitions, forget the reports of all replicas.
      if (Array.isArray(partitions)) for (const each of partitions) known.delete(String(each));
      else known.clear();
    } else if (event === 'a partition directory was set aside') {
      for (const each of known) if (name.endsWith(`/${each}`)) known.delete(each);
    }
  }
}
