/** What the balancer must remember across a change of the controller. */
import { assert } from '@relevo/base/assert';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { BrokersState } from './brokers.ts';
import { validateBrokerIdList, validateTextLength } from './limits.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

/**
 * How many data directories of decommissioned brokers are remembered, to keep them from registering
 * again. Once a directory is forgotten, its broker can register, without replicas.
 */
const RETIRED_MAX = 1000;

const REBALANCES = ['none', 'automatic', 'requested'] as const;

export interface BalancerState {
  readonly balancer: BalancerMetadata;
  /** Registered brokers that get no new replicas, are being emptied, and will be removed. */
  readonly decommissioning: ReadonlySet<BrokerId>;
  /** The data directories of decommissioned brokers, oldest first. They cannot register again. */
  readonly retiredDirectories: readonly DecommissionedBrokerDirectory[];
}

export interface BalancerMetadata {
  /** Whether `balancer.mode` defaults to `auto`. True if the version that created the cluster had the balancer. */
  readonly isAutoByDefault: boolean;
  /** Whether a rebalance is running, and if so, whether it was started automatically or by a user. */
  readonly rebalance: (typeof REBALANCES)[number];
  /**
   * The limit on the total copy rate of a rebalance's partition reassignments; 0 means no limit.
   */
  readonly bytesPerSecond: number;
  /** Brokers that have been away for `balancer.lost.broker.delay.ms`. */
  readonly lost: readonly BrokerId[];
}

export interface DecommissionedBrokerDirectory {
  readonly brokerId: BrokerId;
  readonly directoryId: string;
}

export type BalancerRecord =
  | ({ readonly kind: 'balancerChange' } & BalancerMetadata)
  | { readonly kind: 'brokerDecommission'; readonly brokerId: BrokerId; readonly isActive: boolean }
  | ({ readonly kind: 'directoryRetirement' } & DecommissionedBrokerDirectory);

/** `balancer.mode` if nobody has set it. */
export const defaultBalancerMode = ({ isAutoByDefault }: BalancerMetadata): 'auto' | 'suggest' =>
  isAutoByDefault ? 'auto' : 'suggest';

const IDLE: BalancerMetadata = {
  isAutoByDefault: false,
  rebalance: 'none',
  bytesPerSecond: 0,
  lost: [],
};

export const BALANCER_FIELDS: MetadataFieldDefinitions<BalancerState, BalancerRecord> = {
  balancer: {
    empty: IDLE,
    snapshot: ({ balancer }) =>
      balancer === IDLE ? [] : [{ kind: 'balancerChange', ...balancer }],
  },
  decommissioning: {
    empty: new Set(),
    snapshot: ({ decommissioning }) =>
      [...decommissioning]
        .sort((a, b) => a - b)
        .map((id) => ({ kind: 'brokerDecommission', brokerId: id, isActive: true })),
  },
  retiredDirectories: {
    empty: [],
    snapshot: ({ retiredDirectories }) =>
      retiredDirectories.map((retired) => ({ kind: 'directoryRetirement', ...retired })),
  },
};

export const BALANCER_RECORDS: MetadataRecordDefinitions<
  BalancerRecord,
  MetadataPartDraft<BalancerState & BrokersState>
> = {
  balancerChange: {
    parse(fields) {
      const rebalance = REBALANCES.find((each) => each === fields.rebalance);
      if (rebalance === undefined) throw new RangeError('a rebalance has an unknown origin');
      return { kind: 'balancerChange', ...fields, rebalance, lost: fields.lost.map(brokerId) };
    },
    validate: ({ bytesPerSecond, lost }) =>
      Number.isSafeInteger(bytesPerSecond) && bytesPerSecond >= 0
        ? validateBrokerIdList(lost, 0)
        : 'the limit of a rebalance is invalid',
    replay({ isAutoByDefault, rebalance, bytesPerSecond, lost }, { state }) {
      state.balancer = { isAutoByDefault, rebalance, bytesPerSecond, lost };
    },
  },

  brokerDecommission: {
    parse: (fields) => ({
      kind: 'brokerDecommission',
      ...fields,
      brokerId: brokerId(fields.brokerId),
    }),
    validate: (record) => validateBrokerIdList([record.brokerId], 1),
    replay({ brokerId: id, isActive }, { state }) {
      assert(state.brokers.has(id), 'a broker is registered while it is decommissioned', { id });
      const others = [...state.decommissioning].filter((other) => other !== id);
      state.decommissioning = new Set(isActive ? [...others, id].sort((a, b) => a - b) : others);
    },
  },

  directoryRetirement: {
    parse: (fields) => ({
      kind: 'directoryRetirement',
      ...fields,
      brokerId: brokerId(fields.brokerId),
    }),
    validate: (record) =>
      validateBrokerIdList([record.brokerId], 1) ??
      validateTextLength('the directory id', record.directoryId, 1),
    replay({ brokerId: id, directoryId }, { state }) {
      const retired = { brokerId: id, directoryId };
      state.retiredDirectories = [...state.retiredDirectories, retired].slice(-RETIRED_MAX);
    },
  },
};
