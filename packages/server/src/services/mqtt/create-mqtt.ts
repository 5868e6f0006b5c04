import type { MqttClientDetails, MqttClientList, MqttClientQuery } from '@relevo/base/mqtt-clients';
import type { Caller } from '../caller.ts';
import type { ConnectRequest, DeviceSession } from './device.ts';

export interface MqttServices {
  readonly mqtt: {
    /** Rejects with an ApiError: a refusal as in `DeviceSession`, or a retriable one. */
    connect(caller: Caller, request: ConnectRequest): Promise<DeviceSession>;
  };
  readonly mqttClients: {
    list(caller: Caller, query: MqttClientQuery): Promise<MqttClientList>;
    /** Rejects with RESOURCE_NOT_FOUND. */
    describe(caller: Caller, clientId: string): Promise<MqttClientDetails>;
  };
}
