/** Detects the events that trigger faults, such as elections, in log lines, disk I/O and object store requests. */
import { watchLogWritesOnDisk } from '../../checkers/log-recorder.ts';
import type { SimulatedCluster } from '../../cluster/simulated-cluster.ts';
import type { DiskOperation } from '../../world/simulated-disk-port.ts';
import type { LogLine, SimulationWorld } from '../../world/simulation-world.ts';
import type { SwarmFaultTrigger } from '../swarm-plan.ts';

/** Maps log events to the trigger that they fire, and to the log field that names the node concerned. */
const LINES = new Map<string, readonly [SwarmFaultTrigger, string]>([
  ['snapshot of the metadata log installed', ['snapshotInstall', 'node']],
  ['leadership returned to the preferred replica', ['handBack', 'to']],
  ['broker registered', ['registration', 'broker']],
  ['leader elected', ['election', 'to']],
  ['became the active controller', ['controllerElection', 'node']],
  ['in-sync set grown', ['isrGrown', 'node']],
  ['members of the quorum changed', ['voterChange', 'node']],
  ['a voter was removed on request', ['voterChange', 'node']],
  ['truncated to follow the leader', ['truncation', 'node']],
]);
const OPERATIONS: readonly (readonly [SwarmFaultTrigger, DiskOperation, RegExp])[] = [
  ['truncation', 'truncate', /\.log$/],
  // A metadata snapshot is written, whether the node has made it or received it from the leader.
  ['snapshot', 'write', /\/quorum\/.*\.checkpoint/],
  ['swap', 'rename', /\.compacted|\.repaired/],
  ['logDeletion', 'rename', /-\d+$/],
  ['segmentRoll', 'open', /-\d+\/0*[1-9]\d*\.log$/],
];

export class FaultTriggerEvents {
  readonly #waiting = new Map<SwarmFaultTrigger, ((node: number | undefined) => void)[]>();

  constructor(world: SimulationWorld, cluster: SimulatedCluster) {
    world.logListeners.add((line) => {
      if (line.process.startsWith(cluster.name ?? '')) this.#logged(line);
    });
    cluster.store?.listeners.add(({ host, operation, key }) => {
      const node = cluster.hosts.indexOf(host);
      if (node < 0) return;
      if (operation === 'list') this.#reached('collection', node);
      if (operation === 'put')
        this.#reached(key.includes('/ranges/') ? 'upload' : 'pointUpload', node);
    });
    for (const { broker, disk } of cluster.replicas()) {
      disk.operationListeners.add((operation, path) => {
        for (const [trigger, wanted, paths] of OPERATIONS) {
          if (operation === wanted && this.#waiting.has(trigger) && paths.test(path))
            this.#reached(trigger, broker);
        }
      });
      watchLogWritesOnDisk(world, disk, (partition) => {
        if (partition.startsWith('__')) this.#reached('coordinatorWrite', broker);
      });
    }
  }

  /** Waits for the trigger event, and resolves with the node that it concerns, or with undefined after `close`. */
  next(trigger: SwarmFaultTrigger): Promise<number | undefined> {
    return new Promise((resolve) =>
      this.#waiting.set(trigger, [...(this.#waiting.get(trigger) ?? []), resolve]),
    );
  }

  #logged({ event, fields }: LogLine): void {
    const [trigger, field = ''] = LINES.get(event) ?? [];
    const node = fields[field];
    if (trigger !== undefined && typeof node === 'number' && node >= 0)
      this.#reached(trigger, node);
  }

  close(): void {
    for (const trigger of this.#waiting.keys()) this.#reached(trigger, undefined);
  }

  #reached(trigger: SwarmFaultTrigger, node: number | undefined): void {
    for (const resolve of this.#waiting.get(trigger) ?? []) resolve(node);
    this.#waiting.delete(trigger);
  }
}
