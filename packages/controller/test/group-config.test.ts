import type { AlterGroupConfig } from '#compiled/commands';
import { GROUPS_WITH_SETTINGS_MAX } from '#compiled/settings/group-commands';
import {
  SHARE_GROUP_SETTING_DEFAULTS,
  describeGroupSettings,
  shareSettingsOf,
} from '#compiled/settings/group-config';
import { imageHash } from '#compiled/metadata/image-hash';
import { imageFromRecords, imageToRecords } from '#compiled/metadata/snapshot';
import { expect, test } from 'vitest';
import { Cluster } from './cluster.ts';

const change = (
  set: Record<string, string>,
  more: Partial<AlterGroupConfig> = {},
): AlterGroupConfig => ({
  kind: 'alterGroupConfig',
  group: 'mail',
  set: new Map(Object.entries(set)),
  unset: [],
  onlyIfUnset: false,
  ...more,
});

test('settings of a group override the defaults of the broker, survive a snapshot, and can be reset', () => {
  const cluster = new Cluster();
  const defaults = { ...SHARE_GROUP_SETTING_DEFAULTS, deliveryCountLimit: 9 };
  const set = { 'share.auto.offset.reset': 'by_duration:P1DT1M0.5S', 'share.paused': ' TRUE' };
  cluster.run(change(set));
  const { image } = cluster;
  expect(shareSettingsOf(image, 'mail', defaults)).toEqual({
    ...defaults,
    paused: true,
    autoOffsetReset: { kind: 'byDuration', durationMs: 86_460_500 },
  });
  expect(describeGroupSettings(image, 'mail', defaults).slice(0, 4)).toMatchObject([
    { name: 'errors.deadletterqueue.copy.record.enable', value: 'true', source: 'default' },
    { name: 'errors.deadletterqueue.topic.name', value: '', source: 'default' },
    { name: 'share.auto.offset.reset', source: 'group', inherited: { value: 'latest' } },
    { name: 'share.delivery.count.limit', value: '9', source: 'broker' },
  ]);
  expect(imageHash(imageFromRecords(imageToRecords(image), image))).toBe(imageHash(image));
  cluster.run(change({}, { unset: Object.keys(set) }));
  expect([cluster.image.groupSettings.size, image.groupSettings.size]).toEqual([0, 1]);
});

test('who sets the dead-letter topic is stored , and goes with the topic', () => {
  const name = 'errors.deadletterqueue.topic.name';
  const owner = { user: 'anna', roles: ['ops'], isAdmin: false, host: '::1' };
  const cluster = new Cluster();
  cluster.run(change({ [name]: 'dead' }, { owner }));
  cluster.run(change({ 'share.paused': 'true' }, { owner: { ...owner, user: 'ben' } }));
  const { image } = cluster;
  expect(imageFromRecords(imageToRecords(image), image).deadLetterOwners.get('mail')).toEqual(
    owner,
  );
  cluster.run(change({}, { unset: [name] }));
  expect(cluster.image.deadLetterOwners.size).toBe(0);
});

test('the defaults of an application do not replace what an operator has set', () => {
  const cluster = new Cluster();
  cluster.run(change({ 'share.delivery.count.limit': '2' }));
  cluster.run(
    change({ 'share.delivery.count.limit': '7', 'share.ordering': 'key' }, { onlyIfUnset: true }),
  );
  expect(shareSettingsOf(cluster.image, 'mail')).toMatchObject({
    deliveryCountLimit: 2,
    ordering: 'key',
  });
});

test.each([
  ['share.pause', 'true', 'did you mean share.paused?'],
  ['share.delivery.count.limit', '0', 'from 1 to 1000'],
  ['share.retry.backoff.ms', '31536000000', 'from 0 to 2592000000'],
  ['share.auto.offset.reset', 'by_duration:PT', 'by_duration:PT1H'],
  ['share.auto.offset.reset', 'by_duration:-PT1H', 'by_duration:PT1H'],
  ['errors.deadletterqueue.topic.name', '__consumer_offsets', 'does not start with'],
  ['errors.deadletterqueue.topic.name', 'a\nb', 'a topic name'],
])('%s=%j is refused', (name, value, message) => {
  expect(() => new Cluster().run(change({ [name]: value }))).toThrow(message);
});

test('settings need a valid group id, and room', () => {
  const paused = { 'share.paused': 'true' };
  const cluster = new Cluster();
  for (const group of ['', 'a\u0000', 'x'.repeat(1025)]) {
    expect(cluster.refusal(change(paused, { group }))).toBe('INVALID_GROUP_ID');
  }
  const record = { kind: 'groupSetting', name: 'share.ordering', value: 'key' } as const;
  cluster.apply(
    Array.from({ length: GROUPS_WITH_SETTINGS_MAX }, (_, at) => ({ ...record, groupId: `g${at}` })),
  );
  expect(cluster.refusal(change(paused))).toBe('POLICY_VIOLATION');
  expect(cluster.refusal(change(paused, { group: 'g1' }))).toBe('NONE');
});
