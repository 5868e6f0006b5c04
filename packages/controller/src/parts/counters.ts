/** The counters from which the controller assigns broker epochs and producer ids. */
import { assert } from '@relevo/base/assert';
import { brokerEpoch, producerId } from '@relevo/base/ids';
import type { BrokerEpoch, ProducerId } from '@relevo/base/ids';
import { METADATA_COUNTER_MAX } from './limits.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

export interface ProducerIdAndBrokerEpochCounters {
  /** The next free producer id. */
  readonly nextProducerId: ProducerId;
  /** The next free broker epoch. */
  readonly nextBrokerEpoch: BrokerEpoch;
}

export type ProducerIdOrBrokerEpochRecord = BrokerEpochsRecord | ProducerIdsRecord;

/** Stores the next unused broker epoch. This record occurs only in snapshots, never in the metadata log. */
export interface BrokerEpochsRecord {
  readonly kind: 'brokerEpochs';
  readonly next: BrokerEpoch;
}

/** The next free producer id. */
export interface ProducerIdsRecord {
  readonly kind: 'producerIds';
  readonly next: ProducerId;
}

export const METADATA_COUNTER_FIELDS: MetadataFieldDefinitions<
  ProducerIdAndBrokerEpochCounters,
  ProducerIdOrBrokerEpochRecord
> = {
  nextBrokerEpoch: {
    empty: brokerEpoch(1),
    snapshot: ({ nextBrokerEpoch: next }) => [{ kind: 'brokerEpochs', next }],
  },
  nextProducerId: {
    empty: producerId(0),
    snapshot: ({ nextProducerId: next }) => [{ kind: 'producerIds', next }],
  },
};

export const METADATA_COUNTER_RECORDS: MetadataRecordDefinitions<
  ProducerIdOrBrokerEpochRecord,
  MetadataPartDraft<ProducerIdAndBrokerEpochCounters>
> = {
  brokerEpochs: {
    parse: ({ next }) => ({ kind: 'brokerEpochs', next: brokerEpoch(next) }),
    validate: validateCounter,
    replay({ next }, { state }) {
      assert(next >= state.nextBrokerEpoch, 'broker epochs never decrease');
      state.nextBrokerEpoch = next;
    },
  },

  producerIds: {
    parse: ({ next }) => ({ kind: 'producerIds', next: producerId(next) }),
    validate: validateCounter,
    replay({ next }, { state }) {
      assert(next >= state.nextProducerId, 'producer ids are never reused');
      state.nextProducerId = next;
    },
  },
};

function validateCounter({ next }: ProducerIdOrBrokerEpochRecord): string | undefined {
  return next >= 0 && next <= METADATA_COUNTER_MAX
    ? undefined
    : `the counter ${next} is out of range`;
}
