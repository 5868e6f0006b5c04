/** The id of the cluster and its feature levels. */
import { assert } from '@relevo/base/assert';
import { finalizedFeatureLevel } from '../cluster/features.ts';
import type { FeatureLevels } from '../cluster/features.ts';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

const LEVEL_MAX = 1_000_000;

export interface ClusterIdAndFeaturesState {
  /** The cluster's id; undefined until the first active controller has set it. */
  readonly clusterId: string | undefined;
  /** The finalized feature levels; see `features.ts`. */
  readonly features: FeatureLevels;
  /**
   * Whether deleted topics stay restorable if `deleted.topic.retention.ms` is not set. False in
   * clusters that were created before this feature existed.
   */
  readonly hasUndoByDefault: boolean;
}

export type ClusterRecord =
  | ClusterIdentityRecord
  | FeatureLevelRecord
  | KeepDeletedTopicsDefaultRecord;

/** Sets whether deleted topics are kept by default; see `ClusterIdAndFeaturesState.hasUndoByDefault`. */
export interface KeepDeletedTopicsDefaultRecord {
  readonly kind: 'undoDefault';
  readonly isOn: boolean;
}

/** Sets the cluster id. The first active controller writes it as the first record of the log. */
export interface ClusterIdentityRecord {
  readonly kind: 'clusterIdentity';
  readonly clusterId: string;
}

/** The cluster uses this level of a feature from now on; see `features.ts`. */
export interface FeatureLevelRecord {
  readonly kind: 'featureLevel';
  readonly name: string;
  /** The feature's new level: at least 1, and higher than its previous one. */
  readonly level: number;
}

export const CLUSTER_FIELDS: MetadataFieldDefinitions<ClusterIdAndFeaturesState, ClusterRecord> = {
  clusterId: {
    empty: undefined,
    snapshot: ({ clusterId }) =>
      clusterId === undefined ? [] : [{ kind: 'clusterIdentity', clusterId }],
  },
  features: {
    empty: new Map(),
    snapshot: ({ features }) =>
      sortedByKey(features).map(([name, level]) => ({ kind: 'featureLevel', name, level })),
  },
  hasUndoByDefault: {
    empty: false,
    snapshot: ({ hasUndoByDefault: isOn }) => (isOn ? [{ kind: 'undoDefault', isOn }] : []),
  },
};

export const CLUSTER_RECORDS: MetadataRecordDefinitions<
  ClusterRecord,
  MetadataPartDraft<ClusterIdAndFeaturesState>
> = {
  clusterIdentity: {
    parse: (fields) => ({ kind: 'clusterIdentity', ...fields }),
    validate: ({ clusterId }) => validateTextLength('the cluster id', clusterId, 1),
    replay({ clusterId }, { state }) {
      const was = state.clusterId;
      assert(was === undefined || was === clusterId, 'the cluster id never changes', {
        was,
        record: clusterId,
      });
      state.clusterId = clusterId;
    },
  },

  undoDefault: {
    parse: (fields) => ({ kind: 'undoDefault', ...fields }),
    validate: () => undefined,
    replay({ isOn }, { state }) {
      state.hasUndoByDefault = isOn;
    },
  },

  featureLevel: {
    parse: (fields) => ({ kind: 'featureLevel', ...fields }),
    validate: ({ name, level }) =>
      validateTextLength('the feature', name, 1) ??
      (level >= 1 && level <= LEVEL_MAX ? undefined : `${level} is not a valid feature level`),
    replay({ name, level }, { state, writable }) {
      assert(level > finalizedFeatureLevel(state.features, name), 'feature levels never fall', {
        name,
        level,
      });
      state.features = writable(state.features).set(name, level);
    },
  },
};
