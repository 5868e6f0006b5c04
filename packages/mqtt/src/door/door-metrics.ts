import type { Counter, Metrics } from '@relevo/base/ports';
import type { MqttReasonName } from './reasons.ts';

export class MqttMetrics {
  readonly received: Counter;
  readonly sent: Counter;
  readonly oversized: Counter;
  readonly #metrics: Metrics;

  constructor(metrics: Metrics, connections: () => number) {
    this.#metrics = metrics;
    metrics.measure('relevo_mqtt_connections', 'Open connections of MQTT clients.', () => [
      { value: connections() },
    ]);
    this.received = metrics.counter(
      'relevo_mqtt_received_total',
      'Messages that MQTT clients have published.',
    );
    this.sent = metrics.counter('relevo_mqtt_sent_total', 'Messages sent to MQTT clients.');
    this.oversized = metrics.counter(
      'relevo_mqtt_oversized_total',
      'Messages not sent, because they were larger than the MQTT client accepts.',
    );
    this.errors('malformedPacket').add(0);
  }

  errors(reason: MqttReasonName): Counter {
    const help = 'MQTT requests that were refused, and connections that the broker has closed.';
    return this.#metrics.counter('relevo_mqtt_errors_total', help, { reason });
  }
}
