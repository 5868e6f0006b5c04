/** The registered brokers. */
import { assert } from '@relevo/base/assert';
import { brokerEpoch, brokerId } from '@relevo/base/ids';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import type { BrokerSettingsState } from './broker-settings.ts';
import type { ProducerIdAndBrokerEpochCounters } from './counters.ts';
import { METADATA_COUNTER_MAX, validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  UnbrandedFields,
  MetadataRecordDefinitions,
} from './part.ts';

const LISTENERS_MAX = 64;
const ADDRESS = /^(\[[0-9a-fA-F:]+\]|[A-Za-z0-9._-]{1,255}):\d{1,5}$/;

export interface BrokersState {
  readonly brokers: ReadonlyMap<BrokerId, BrokerImage>;
}

export interface BrokerImage {
  readonly id: BrokerId;
  readonly epoch: BrokerEpoch;
  readonly incarnationId: string;
  readonly directoryId: string;
  readonly clientAddress: string;
  readonly peerAddress: string;
  /** The broker's `broker.rack`; empty if not set. */
  readonly rack: string;
  readonly listeners: readonly AdvertisedListener[];
  /**
   * Whether the broker is fenced, and so leads no partition. It can still be in an ISR if it has
   * just restarted, or if no other member of that ISR was alive.
   */
  readonly fenced: boolean;
  /**
   * A broker that is shutting down still serves, but gets no new leaderships and joins no in-sync
   * sets.
   */
  readonly shuttingDown: boolean;
  /**
   * Set while the broker is marked as slow. It still replicates, but is a leader or ISR member only
   * where a partition needs it. A restart clears the mark, unless an operator has set it.
   */
  readonly degradation?: BrokerDegradationDetails;
}

const CAUSES = ['disk', 'link', 'fencings', 'operator'] as const;

export interface BrokerDegradationDetails {
  readonly cause: (typeof CAUSES)[number];
  /** Why the broker was marked as degraded, as a message for operators that includes the measurements. */
  readonly reason: string;
  /** The broker's disk or network latency before it became slow; 0 if it is degraded for another reason. */
  readonly usualMs: number;
  /** How long the broker's latencies must stay normal before the controller stops treating it as degraded. */
  readonly probationMs: number;
}

/** The address that a broker advertises to clients of one of its listeners. */
export interface AdvertisedListener {
  /** The listener's name, which is the same on all brokers. */
  readonly listener: string;
  /** The advertised address, as host:port. */
  readonly address: string;
}

export type BrokerRecord =
  | BrokerRegistrationRecord
  | BrokerStateRecord
  | BrokerDegradationRecord
  | BrokerRemovalRecord;

/** The metadata record for a broker's start. The broker gets a new epoch, and is initially fenced. */
export interface BrokerRegistrationRecord {
  readonly kind: 'brokerRegistration';
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
  /** Identifies one run of the broker's process: it changes at each start. */
  readonly incarnationId: string;
  /** The id of the data directory. A wiped or replaced disk has another one. */
  readonly directoryId: string;
  /** The address, as host:port, that the broker advertises to clients of its first gRPC listener. */
  readonly clientAddress: string;
  /** The address at which other nodes reach the broker, as host:port. */
  readonly peerAddress: string;
  /** The broker's `broker.rack`; empty if not set. */
  readonly rack: string;
  readonly listeners: readonly AdvertisedListener[];
}

export interface BrokerStateRecord {
  readonly kind: 'brokerState';
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
  readonly fenced: boolean;
  readonly shuttingDown: boolean;
}

/** Marks a broker as degraded (too slow to lead), or clears that mark. */
export interface BrokerDegradationRecord {
  readonly kind: 'brokerDegradation';
  readonly brokerId: BrokerId;
  readonly degradation: BrokerDegradationDetails | undefined;
}

/** Forgets a fenced broker that has no replicas, and its settings. */
export interface BrokerRemovalRecord {
  readonly kind: 'brokerRemoval';
  readonly brokerId: BrokerId;
  readonly brokerEpoch: BrokerEpoch;
}

export const BROKER_FIELDS: MetadataFieldDefinitions<BrokersState, BrokerRecord> = {
  brokers: {
    empty: new Map(),
    snapshot: ({ brokers }) => sortedByKey(brokers).flatMap(([, broker]) => brokerRecords(broker)),
  },
};

interface BrokersDraft extends MetadataPartDraft<
  BrokersState & BrokerSettingsState & ProducerIdAndBrokerEpochCounters
> {
  readonly topics: { hasReplicas(id: BrokerId): boolean };
}

export const BROKER_RECORDS: MetadataRecordDefinitions<BrokerRecord, BrokersDraft> = {
  brokerRegistration: {
    parse: (fields) => ({ kind: 'brokerRegistration', ...fields, ...parseIds(fields) }),
    validate: (record) => validateIds(record) ?? validateBrokerRegistration(record),
    replay(record, { state, writable }) {
      const { kind: _, brokerId, brokerEpoch, ...rest } = record;
      const known = state.brokers.get(brokerId);
      assert(
        brokerEpoch >= 1 && (known === undefined || brokerEpoch > known.epoch),
        'a registration has a higher broker epoch than the last one',
        {
          broker: brokerId,
          was: known?.epoch,
          record: brokerEpoch,
        },
      );
      state.brokers = writable(state.brokers).set(brokerId, {
        id: brokerId,
        epoch: brokerEpoch,
        ...rest,
        fenced: true,
        shuttingDown: false,
        ...(known?.degradation?.cause === 'operator' && { degradation: known.degradation }),
      });
      if (brokerEpoch >= state.nextBrokerEpoch) {
        state.nextBrokerEpoch = (brokerEpoch + 1) as typeof brokerEpoch;
      }
    },
  },

  brokerState: {
    parse: (fields) => ({ kind: 'brokerState', ...fields, ...parseIds(fields) }),
    validate: validateIds,
    replay(record, { state, writable }) {
      const broker = state.brokers.get(record.brokerId);
      assert(
        broker?.epoch === record.brokerEpoch,
        'a state record has the epoch of the registered broker',
        {
          broker: record.brokerId,
          registered: broker?.epoch,
          record: record.brokerEpoch,
        },
      );
      const { fenced, shuttingDown } = record;
      state.brokers = writable(state.brokers).set(broker.id, { ...broker, fenced, shuttingDown });
    },
  },

  brokerDegradation: {
    parse: ({ brokerId: id, degradation }) => ({
      kind: 'brokerDegradation',
      brokerId: brokerId(id),
      degradation: degradation && { ...degradation, cause: parseCause(degradation.cause) },
    }),
    validate: ({ degradation }) =>
      degradation && validateTextLength('its reason', degradation.reason, 1),
    replay({ brokerId: id, degradation }, { state, writable }) {
      const known = state.brokers.get(id);
      assert(known !== undefined, 'a degraded broker is registered', { broker: id });
      const { degradation: _, ...broker } = known;
      state.brokers = writable(state.brokers).set(
        id,
        degradation ? { ...broker, degradation } : broker,
      );
    },
  },

  brokerRemoval: {
    parse: (fields) => ({ kind: 'brokerRemoval', ...parseIds(fields) }),
    validate: validateIds,
    replay({ brokerId, brokerEpoch }, { state, writable, topics }) {
      const broker = state.brokers.get(brokerId);
      const facts = { broker: brokerId, registered: broker?.epoch, record: brokerEpoch };
      assert(
        broker?.epoch === brokerEpoch && broker.fenced,
        'a removed broker is registered with that epoch, and fenced',
        facts,
      );
      assert(!topics.hasReplicas(brokerId), 'a removed broker has no replicas', facts);
      const others = writable(state.brokers);
      others.delete(brokerId);
      state.brokers = others;
      const settings = writable(state.brokerSettings);
      settings.delete(brokerId);
      state.brokerSettings = settings;
    },
  },
};

/** Validates a broker's registration. Returns a description of the first problem, or undefined. */
export function validateBrokerRegistration(
  broker: Pick<
    BrokerRegistrationRecord,
    'incarnationId' | 'directoryId' | 'clientAddress' | 'peerAddress' | 'rack' | 'listeners'
  >,
): string | undefined {
  if (broker.listeners.length > LISTENERS_MAX) {
    return `it has ${broker.listeners.length} listeners; the limit is ${LISTENERS_MAX}`;
  }
  const names = broker.listeners.map(({ listener }) => listener);
  if (new Set(names).size < names.length) return 'two of its listeners have the same name';
  const nameProblem = names
    .map((name) => validateTextLength('a listener name', name, 1))
    .find(Boolean);
  return (
    validateTextLength('its incarnation id', broker.incarnationId, 1) ??
    validateTextLength('its directory id', broker.directoryId, 1) ??
    validateTextLength('its rack', broker.rack, 0) ??
    nameProblem ??
    [broker.clientAddress, broker.peerAddress, ...broker.listeners.map(({ address }) => address)]
      .filter((address) => !ADDRESS.test(address))
      .map((address) => `its address ${JSON.stringify(address.slice(0, 100))} is not host:port`)[0]
  );
}

function parseCause(text: string): BrokerDegradationDetails['cause'] {
  const cause = CAUSES.find((each) => each === text);
  if (cause === undefined) throw new RangeError('a degradation has an unknown cause');
  return cause;
}

type BrokerIds = Pick<BrokerStateRecord, 'brokerId' | 'brokerEpoch'>;

const parseIds = (fields: UnbrandedFields<BrokerIds>): BrokerIds => ({
  brokerId: brokerId(fields.brokerId),
  brokerEpoch: brokerEpoch(fields.brokerEpoch),
});

function validateIds({ brokerId: id, brokerEpoch: epoch }: BrokerIds): string | undefined {
  if (id < 0) return `${id} is not a valid broker id`;
  return epoch >= 1 && epoch <= METADATA_COUNTER_MAX
    ? undefined
    : `the broker epoch ${epoch} is out of range`;
}

function brokerRecords(broker: BrokerImage): BrokerRecord[] {
  const { id: brokerId, epoch: brokerEpoch, fenced, shuttingDown, degradation, ...rest } = broker;
  const records: BrokerRecord[] = [{ kind: 'brokerRegistration', brokerId, brokerEpoch, ...rest }];
  if (degradation !== undefined) records.push({ kind: 'brokerDegradation', brokerId, degradation });
  // A registration record leaves the broker fenced, so that state needs no `brokerState` record.
  if (fenced && !shuttingDown) return records;
  return [...records, { kind: 'brokerState', brokerId, brokerEpoch, fenced, shuttingDown }];
}
