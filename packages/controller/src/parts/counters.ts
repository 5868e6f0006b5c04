/** The counters from which the controller assigns broker epochs and producer ids. */
import { assert } from '@relevo/base/assert';
import { brokerEpoch, producerId } from '@relevo/base/ids';
import type { BrokerEpoch, ProducerId } from '@relevo/base/ids';
import { COUNTER_MAX } from './limits.ts';
import type { Draft, MetadataFieldDefinitions, MetadataRecordDefinitions } from './part.ts';

export interface CountersState {
  /** The next free producer id. */
  readonly nextProducerId: ProducerId;
  /** The next free broker epoch. */
  readonly nextBrokerEpoch: BrokerEpoch;
}

export type CounterRecord = BrokerEpochsRecord | ProducerIdsRecord;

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

export const COUNTER_FIELDS: MetadataFieldDefinitions<CountersState, CounterRecord> = {
  nextBrokerEpoch: {
    empty: brokerEpoch(1),
    snapshot: ({ nextBrokerEpoch: next }) => [{ kind: 'brokerEpochs', next }],
  },
  nextProducerId: {
    empty: producerId(0),
    snapshot: ({ nextProducerId: next }) => [{ kind: 'producerIds', next }],
  },
};

export const COUNTER_RECORDS: MetadataRecordDefinitions<CounterRecord, Draft<CountersState>> = {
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

function validateCounter({ next }: CounterRecord): string | undefined {
  return next >= 0 && next <= COUNTER_MAX ? undefined : `the counter ${next} is out of range`;
}
