/**
 * The claims (optimistic locks) of the latest admin changes. `../claims.ts` has the rules. Needs
 * metadata.version 12.
 */
import { assert } from '@relevo/base/assert';
import { METADATA_COUNTER_MAX, validateTextLength } from './limits.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

/**
 * How many locks of recent admin changes the metadata keeps, to detect delayed requests that
 * conflict. This is enough for two CreateTopics requests of the maximum size.
 */
export const ADMIN_CLAIMS_KEPT_MAX = 10_000;

export interface AdminChangeClaimRecord {
  readonly kind: 'changeClaim';
  /** The sequence number of the admin change that took this optimistic lock. */
  readonly sequence: number;
  readonly subject: string;
  readonly digest: number;
}

export interface AdminClaimsState {
  /** For each resource path, the optimistic lock of the last admin change that touched it. Oldest first. */
  readonly claims: ReadonlyMap<string, AdminChangeClaimRecord>;
  /** The sequence number of the latest admin change; 0 if there has been none. */
  readonly lastClaim: number;
}

export const ADMIN_CLAIM_FIELDS: MetadataFieldDefinitions<
  AdminClaimsState,
  AdminChangeClaimRecord
> = {
  claims: { empty: new Map(), snapshot: ({ claims }) => [...claims.values()] },
  lastClaim: { empty: 0, snapshot: () => [] },
};

export const ADMIN_CLAIM_RECORDS: MetadataRecordDefinitions<
  AdminChangeClaimRecord,
  MetadataPartDraft<AdminClaimsState>
> = {
  changeClaim: {
    parse: ({ sequence, subject, digest }) => ({ kind: 'changeClaim', sequence, subject, digest }),
    validate: ({ sequence, subject }) =>
      sequence > 0 && sequence <= METADATA_COUNTER_MAX
        ? validateTextLength('the subject of the change', subject, 0)
        : `the sequence number ${sequence} is out of range`,
    replay(claim, { state, writable }) {
      assert(claim.sequence >= state.lastClaim, 'claims are in order');
      const claims = writable(state.claims);
      claims.delete(claim.subject);
      claims.set(claim.subject, claim);
      if (claims.size > ADMIN_CLAIMS_KEPT_MAX) claims.delete(claims.keys().next().value ?? '');
      state.claims = claims;
      state.lastClaim = claim.sequence;
    },
  },
};
