/** Tells MQTT session coordinators whether a user has a password or was deleted, from the cluster metadata. */
import { SCRAM_MECHANISMS } from '@relevo/base/scram';
import type { ClusterImage } from '@relevo/controller/image';
import { userRecreationEpoch } from '@relevo/controller/parts/deleted-users';
import { credentialKey } from '@relevo/controller/parts/security';
import type { MqttSessionUser } from '@relevo/coordination/mqtt/session-calls';
import type { MqttSessionUserLookup } from '@relevo/coordination/mqtt/session-owners';

export const userCatalog = (image: () => ClusterImage): MqttSessionUserLookup => ({
  deleted: () => image().deletedUsers,
  hasPassword: (user) => hasPassword(image(), user),
});

export const mqttSessionOwningUserOf = (image: ClusterImage, user: string): MqttSessionUser => ({
  user,
  userEpoch: userRecreationEpoch(image, user),
  hadPassword: hasPassword(image, user),
});

const hasPassword = ({ credentials }: ClusterImage, user: string): boolean =>
  SCRAM_MECHANISMS.some((mechanism) => credentials.has(credentialKey({ user, mechanism })));
