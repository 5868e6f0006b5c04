/** `admin.brokers`: takes brokers out of service, for a restart or for good. */
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { BalancerService, MovesService } from '@relevo/rpc/gen/client/moves';
import { RelevoError } from '@relevo/client-connection/errors';
import { checkFunction, checkedBoolean } from '@relevo/client-connection/options';
import { pollUntilDone } from '@relevo/client-connection/waiting';
import { checkBrokerId, checkAdminCallOptions } from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';
import { firstStalledMoveText } from './moves-admin.ts';
import type { AdminRpcCaller } from './admin-rpc-caller.ts';
import type { MovePlan, ProgressOptions } from './moves-admin.ts';

export interface StopCheck {
  readonly canStop: boolean;
  /** Up to 20 messages that say what would become unavailable if the broker stopped. */
  readonly reasons: readonly string[];
}

export interface DecommissionOptions extends AdminCallOptions {
  /** Decommission the broker even if partitions end up on fewer racks. Default: false. */
  readonly force?: boolean;
}

export class BrokersAdmin {
  readonly #calls: AdminRpcCaller;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller) {
    this.#calls = calls;
  }

  /** Checks if the broker can stop without loss of availability. An unknown id gives BROKER_ID_NOT_REGISTERED. */
  async canStop(broker: number, options: AdminCallOptions = {}): Promise<StopCheck> {
    checkAdminCallOptions('call of brokers.canStop', options);
    const what = `asking whether broker ${checkBrokerId(broker)} can stop`;
    return this.#calls.read(BalancerService.canStop, { brokerId: broker }, what, options);
  }

  /**
   * Takes a broker out of leadership and the ISR wherever others can replace it, for example before
   * maintenance. It keeps replicating. This lasts until `endDegradation`, also across restarts.
   * Rejects with BROKER_ID_NOT_REGISTERED.
   */
  async degrade(broker: number, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of brokers.degrade', options);
    const what = `degrading broker ${checkBrokerId(broker)}`;
    const request = { brokerId: broker, cancel: false };
    await this.#calls.call(BalancerService.degradeBroker, request, what, options);
  }

  /**
   * Lets a degraded broker lead partitions and join ISRs again, whether `degrade` or the controller
   * had excluded it. If the broker is still slow, the controller degrades it again.
   */
  async endDegradation(broker: number, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of brokers.endDegradation', options);
    const what = `ending the degradation of broker ${checkBrokerId(broker)}`;
    const request = { brokerId: broker, cancel: true };
    await this.#calls.call(BalancerService.degradeBroker, request, what, options);
  }

  /**
   * Starts to move all replicas off a live or dead broker, which then leaves the quorum and the
   * cluster; see `waitUntilRemoved`. Safe to repeat. A rejected decommission changes nothing.
   */
  async decommission(broker: number, options: DecommissionOptions = {}): Promise<MovePlan> {
    checkAdminCallOptions('call of brokers.decommission', options, { force: true });
    const what = `decommissioning broker ${checkBrokerId(broker)}`;
    const request = {
      brokerId: broker,
      cancel: false,
      force: checkedBoolean('force', options.force ?? false),
    };
    return this.#calls.call(BalancerService.decommissionBroker, request, what, options);
  }

  /** A dry run of `decommission`. The plan's `notes` say if the controller quorum would shrink. */
  async planDecommission(broker: number, options: DecommissionOptions = {}): Promise<MovePlan> {
    checkAdminCallOptions('call of brokers.planDecommission', options, { force: true });
    const what = `decommissioning broker ${checkBrokerId(broker)}`;
    const request = { brokerId: broker, force: checkedBoolean('force', options.force ?? false) };
    return this.#calls.call(BalancerService.planDecommission, request, what, options);
  }

  /** Cancels a running decommission, so that the broker stays in the cluster. */
  async cancelDecommission(broker: number, options: AdminCallOptions = {}): Promise<void> {
    checkAdminCallOptions('call of brokers.cancelDecommission', options);
    const what = `cancelling the decommission of broker ${checkBrokerId(broker)}`;
    const request = { brokerId: broker, cancel: true, force: false };
    await this.#calls.call(BalancerService.decommissionBroker, request, what, options);
  }

  /**
   * Waits until a decommissioned broker has left the cluster, even if it was this client's only
   * connection. Rejects with INVALID_REQUEST if the decommission was cancelled or never began. A
   * timeout rejects with TIMED_OUT, but does not stop the decommission.
   */
  async waitUntilRemoved(broker: number, options: ProgressOptions = {}): Promise<void> {
    checkAdminCallOptions('call of brokers.waitUntilRemoved', options, { onProgress: true });
    checkFunction('onProgress', options.onProgress);
    const what = `waiting for the removal of broker ${checkBrokerId(broker)}`;
    const calls = this.#calls;
    await pollUntilDone(calls.ports, options, async (within) => {
      const listed = await calls.read(MovesService.listMoves, { topics: [] }, what, within);
      const found = listed.decommissions.find(({ brokerId }) => brokerId === broker);
      if (found !== undefined) {
        options.onProgress?.(listed);
        const stall = found.stalled === '' ? firstStalledMoveText(listed) : `; ${found.stalled}`;
        return `${what}, replicas left: ${found.replicas}${stall}`;
      }
      const { brokers, controllerId } = await calls.read(
        AdminService.describeCluster,
        {},
        what,
        within,
      );
      if (!brokers.some(({ id }) => id === broker)) return undefined;
      // Only the active controller's answer is current.
      if (controllerId < 0) return `${what}: the cluster has no active controller`;
      throw new RelevoError(
        'INVALID_REQUEST',
        `${what}: its decommission was cancelled, or never began`,
      );
    });
  }
}
