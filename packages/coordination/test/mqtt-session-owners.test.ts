import { MqttSessionUserOwnershipChecker } from '#compiled/mqtt/session-owners';
import { expect, test } from 'vitest';

const owners = new MqttSessionUserOwnershipChecker({
  deleted: () => new Map([['again', 7]]),
  hasPassword: (user) => user === 'again',
});

test.each([
  ['a deleted user', { user: 'again', hadPassword: true }, true],
  ['a new user of the same name', { user: 'again', userEpoch: 7, hadPassword: true }, false],
  ['a user whose passwords were removed', { user: 'anna', hadPassword: true }, true],
  ['that user, if still connected', { user: 'anna', hadPassword: true, state: 'connected' }, false],
  ['a user with a certificate', { user: 'CN=pump', hadPassword: false }, false],
])('another user and the client id of %s', (_, session, isFree) => {
  expect(owners.mayReplace('other', { state: 'offline', ...session })).toBe(isFree);
  expect(owners.mayResume({ user: 'other' }, session)).toBe(false);
});

test('a session does not pass to a new user even if its coordinator has not heard of the deletion', () => {
  expect(owners.mayResume({ user: 'anna', userEpoch: 8 }, { user: 'anna' })).toBe(false);
  expect(owners.mayResume({ user: 'anna', userEpoch: 0 }, { user: 'anna' })).toBe(true);
});
