/**
 * What an MQTT client may do. Each message has an MQTT topic name and is stored in a Relevo topic;
 * the ACLs of both apply. Every delivery is checked, so a subscription is refused only if it could
 * receive nothing, and losing a permission does not close the connection.
 */
import type { ApiError } from '@relevo/base/errors';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';

export class MqttAuthorizer {
  readonly #access: AccessControl;

  constructor(deps: { readonly access: AccessControl }) {
    this.#access = deps.access;
  }

  /**
   * Returns the error if the caller may not publish under this MQTT name, or undefined if it may.
   */
  publishRefusal(caller: Caller, name: string, topic: string): ApiError | undefined {
    return this.#access.hasMqttRight(caller, 'publish', { filter: name, topic, extent: 'all' })
      ? undefined
      : this.#access.auditDenial(caller, 'publish', 'mqttTopic', name);
  }

  /**
   * Returns an error if the caller may not subscribe to the MQTT topic `filter`, given without any
   * `$share/GROUP/` prefix. `topics` are the Relevo topics that store the matching messages.
   */
  subscribeRefusal(
    caller: Caller,
    filter: string,
    topics: readonly string[],
  ): ApiError | undefined {
    const access = this.#access;
    // Normally a client may subscribe to `a/#` even if it may only read `a/b`, because each
    // delivery is authorized too. `acl.mode=learn`, which logs missing permissions instead of
    // enforcing them, does not check deliveries. So in that mode, check the permission for all of
    // `a/#` here.
    const extent = access.mode === 'learn' ? 'all' : 'some';
    const holds = (topic: string): boolean =>
      access.hasMqttRight(caller, 'subscribe', { filter, topic, extent });
    return access.isOpen(caller) || (extent === 'all' ? topics.every(holds) : topics.some(holds))
      ? undefined
      : access.auditDenial(caller, 'subscribe', 'mqttTopic', filter);
  }

  mayReceive(caller: Caller, name: string, topic: string): boolean {
    return (
      this.#access.mode !== 'enforce' ||
      this.#access.hasMqttRight(caller, 'subscribe', { filter: name, topic, extent: 'all' })
    );
  }
}
