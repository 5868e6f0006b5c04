import { decideAdminChangeClaim, lockKeysOf } from '#compiled/cluster/claims';
import { EMPTY_IMAGE } from '#compiled/image';
import { ADMIN_CLAIMS_KEPT_MAX } from '#compiled/parts/claims';
import { replayMetadataRecords } from '#compiled/replay';
import { expect, test } from 'vitest';

function conflictOf(
  claimed: readonly string[],
  subject: string,
  { digest = 2, after = 0 } = {},
): number {
  const records = claimed.map((one, at) => ({
    kind: 'changeClaim' as const,
    sequence: at + 1,
    subject: one,
    digest: 1,
  }));
  const { image } = replayMetadataRecords(EMPTY_IMAGE, records, EMPTY_IMAGE);
  return decideAdminChangeClaim(image, { kind: 'claimChange', subjects: [subject], digest, after })
    .response.conflict;
}

test('a subject conflicts with those above and below it, unless the change is the same or knows of them', () => {
  const claimed = ['a/1/', 'b/'];
  expect(['a/', 'a/1/', 'a/10/', 'b/1/'].map((one) => conflictOf(claimed, one))).toEqual([
    1, 1, 0, 2,
  ]);
  expect(conflictOf(claimed, 'a/', { digest: 1 })).toBe(0);
  expect(conflictOf(claimed, 'a/', { after: 1 })).toBe(0);
});

test('a change that is older than all kept claims conflicts', () => {
  const claimed = Array.from({ length: ADMIN_CLAIMS_KEPT_MAX + 5 }, (_, at) => `${at}/`);
  expect(conflictOf(claimed, '0/')).toBe(6);
  expect(conflictOf(claimed, '0/', { after: 6 })).toBe(0);
});

test('very many subjects are claimed by their common prefix', () => {
  const paths = Array.from({ length: 5000 }, (_, partition) => ['replicas', 'orders', partition]);
  expect(lockKeysOf(paths)).toEqual(['replicas/orders/']);
});
