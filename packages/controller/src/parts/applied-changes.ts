/**
 * Remembers the ids of the latest changes of users, ACLs and quotas, so that each is applied at
 * most once (invariant A3). Clients and brokers retry calls, and a delayed attempt could otherwise
 * restore a right that has since been revoked.
 */
import { validateTextLength } from './limits.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

const KEPT = 1000;
const ID_MAX = 64;

export interface AppliedSecurityChange {
  readonly kind: 'appliedChange';
  readonly id: string;
}

export interface AppliedSecurityChangesState {
  /** The ids of the latest changes of users, rights and quotas, oldest first. */
  readonly appliedChanges: readonly string[];
}

export const APPLIED_SECURITY_CHANGE_FIELDS: MetadataFieldDefinitions<
  AppliedSecurityChangesState,
  AppliedSecurityChange
> = {
  appliedChanges: {
    empty: [],
    snapshot: ({ appliedChanges }) => appliedChanges.map((id) => ({ kind: 'appliedChange', id })),
  },
};

export const APPLIED_SECURITY_CHANGE_RECORDS: MetadataRecordDefinitions<
  AppliedSecurityChange,
  MetadataPartDraft<AppliedSecurityChangesState>
> = {
  appliedChange: {
    parse: ({ id }) => ({ kind: 'appliedChange', id }),
    validate: ({ id }) => validateTextLength('the id of the change', id, 1, ID_MAX),
    replay({ id }, { state }) {
      state.appliedChanges = [...state.appliedChanges, id].slice(-KEPT);
    },
  },
};
