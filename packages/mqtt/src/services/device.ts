/** The interface between the MQTT protocol handler, which validates all packets, and the session services. */
import type { ApiError } from '@relevo/base/errors';
import type { MqttMessage, Qos } from '@relevo/node/peers/calls/mqtt';

/** The session parameters from an MQTT CONNECT. The client id is passed separately. */
export interface MqttConnectRequest {
  readonly version: '3.1' | '3.1.1' | '5';
  readonly cleanStart: boolean;
  /** How long the session outlives the connection. It is already capped at the broker's limit. */
  readonly expirySeconds: number;
  readonly receiveMaximum: number;
  readonly will?: { readonly message: MqttMessage; readonly delaySeconds: number } | undefined;
}

/**
 * Describes the arrival of a CONNECT. It is used to detect a stale one, whose device may have given
 * up and connected again.
 */
export interface MqttConnectArrival {
  /** When the CONNECT was read from the socket, by the monotonic clock. */
  readonly readMs: number;
  readonly isAbandoned: () => boolean;
}

export interface MqttSubscribeRequest {
  /** The topic filter as the client has written it, with any `$share/GROUP/`. */
  readonly filter: string;
  readonly qos: Qos;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Retained messages are sent: 0 always, 1 if the subscription is new, 2 never. */
  readonly retainHandling: 0 | 1 | 2;
  readonly identifier?: number | undefined;
}

/** A PUBLISH to one client. Its QoS, retain flag and expiry override those of the shared `message`. */
export interface MqttDelivery extends Pick<MqttMessage, 'qos' | 'retain' | 'expirySeconds'> {
  readonly message: MqttMessage;
  /** The MQTT packet identifier, or 0 with QoS 0. */
  readonly packetId: number;
  readonly isDuplicate: boolean;
  readonly identifiers: readonly number[];
}

/**
 * A device's connection, as the MQTT protocol handler offers it to the session. It is called only
 * between `MqttClientSessionHandle.start` and `MqttClientSessionHandle.close`.
 */
export interface MqttClientConnectionHandle {
  /**
   * Whether the connection has room for more. If not, deliver nothing until
   * `MqttClientSessionHandle.drained`.
   */
  readonly hasRoom: boolean;
  /** Sends a PUBLISH. Returns false, and sends nothing, if it is larger than the device accepts. */
  deliver(delivery: MqttDelivery): boolean;
  /** Sends a PUBREL to the client, the second step of delivering a QoS 2 message. */
  release(packetId: number): void;
  /** Handles the connection's queued packets now, ahead of other clients. That may close the session. */
  catchUp?(): void;
  /** Closes the client's network connection. Called when its MQTT session has closed itself. */
  end(cause: 'takenOver' | 'unavailable', reason: string): void;
}

export interface DisconnectOptions {
  /** Why the connection has ended, as shown to operators, such as "keep-alive expired". */
  readonly reason: string;
  readonly sendsWill: boolean;
  /** The session expiry interval from the client's DISCONNECT, if any. It replaces the one from CONNECT. */
  readonly expirySeconds?: number | undefined;
}

/**
 * The session of a connected MQTT client, as the protocol handler uses it. Requests take effect,
 * and are answered, in order; the handler must limit how many are pending. An error in an answer is
 * permanent, such as TOPIC_AUTHORIZATION_FAILED or MESSAGE_TOO_LARGE. After a retriable error, the
 * session closes the connection instead of answering.
 */
export interface MqttClientSessionHandle {
  readonly isResumed: boolean;
  /** Starts the deliveries to the device. Call it when CONNACK is sent. */
  start(device: MqttClientConnectionHandle): void;
  /**
   * Writes a PUBLISH, and calls `done` when the record is on all in-sync replicas or refused. The
   * session keeps the message's bytes, so the caller must not reuse them.
   */
  publish(message: MqttMessage, packetId: number, done: (refusal?: ApiError) => void): void;
  /** Handles a PUBREL from the device, which frees the packet id of a QoS 2 message. */
  release(packetId: number, done: () => void): void;
  subscribe(
    requests: readonly MqttSubscribeRequest[],
    done: (granted: readonly (Qos | ApiError)[]) => void,
  ): void;
  unsubscribe(filters: readonly string[], done: (existed: readonly boolean[]) => void): void;
  /** Handles the device's answer to a delivery. `isRefusal` means a reason code of 0x80 or more. */
  acknowledge(kind: 'puback' | 'pubrec' | 'pubcomp', packetId: number, isRefusal: boolean): void;
  drained(): void;
  /**
   * Detaches the session from its connection; call it even if `start` was not called. Earlier
   * requests are still carried out and answered. Further calls do nothing.
   */
  close(farewell: DisconnectOptions): void;
}
