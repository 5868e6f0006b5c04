/** Checks the messages that MQTT devices sent and received against the records in the topics. */
import { mqttFilterCovers, parseMqttSubscription } from '@relevo/domain/mqtt-names';
import { splitMqttPayloadOrigin } from './mqtt-history.ts';
import type {
  SimulatedMqttMessage,
  MqttHistory,
  SentMqttMessage,
  SimulatedMqttSession,
  SimulatedMqttSubscription,
  SimulatedMqttWill,
} from './mqtt-history.ts';

/** Reports violations of MQTT's safety rules. The log must have been read to its end. */
export function* mqttAnomalies(history: MqttHistory): Generator<string> {
  yield* checkLog(history);
  for (const session of history.sessions) {
    yield* checkDeliveries(history, session);
    if (!session.subscriptions.some(isShared)) yield* checkOrder(history, session);
  }
}

/** Checks the order in each partition: a connection's messages, then its will, then the next connection's. */
export function* outOfOrderMqttWrites(
  partitions: Iterable<readonly string[]>,
  wills: readonly SimulatedMqttWill[],
): Generator<string> {
  for (const values of partitions) {
    const latest = new Map<string, { rank: number; value: string }>();
    for (const value of values) {
      const will = wills.find(({ payload }) => payload === value);
      const { origin } = will ?? splitMqttPayloadOrigin(value);
      if (origin === undefined) continue;
      const rank = 2 * origin.connection + (will === undefined ? 0 : 1);
      const before = latest.get(origin.device);
      if (before !== undefined && rank < before.rank)
        yield `D10: ${value} is in the log after ${before.value}`;
      else latest.set(origin.device, { rank, value });
    }
  }
}

/** Reports the deliveries and will messages that are due but have not happened yet. */
export function* outstandingMqttDeliveries({
  sent,
  sessions,
  wills,
  log,
}: MqttHistory): Generator<string> {
  for (const { payload, outcome } of wills)
    if (outcome === 'due' && countOf(log.get('wills'), payload) === 0)
      yield `D6: ${payload} is not sent`;
  const shared = sessions
    .filter(({ subscriptions }) => subscriptions.some(isShared))
    .flatMap(({ received }) => received);
  for (const { device, subscriptions, received } of sessions.filter(({ isOver }) => !isOver)) {
    for (const its of subscriptions.filter(({ qos, endedMs }) => qos > 0 && endedMs === Infinity)) {
      const got = new Set((isShared(its) ? shared : received).map(({ payload }) => payload));
      for (const { name, payload, sentMs } of sent.filter(isMqttMessageAcknowledged))
        if (!got.has(payload) && sentMs > its.grantedMs && matches(its, name))
          yield isShared(its)
            ? `D7: no worker gets ${payload}`
            : `D1: ${device} does not get ${payload}`;
      for (const [name, logged] of log) {
        const last = payloadsOf(received, name).at(-1) ?? '';
        if (isRetained(name) && matches(its, name) && last !== logged.at(-1))
          yield `D5: ${device} has "${last}" for ${name}, but the log ends with "${logged.at(-1)}"`;
      }
    }
  }
}

function* checkLog({ sent, wills, log }: MqttHistory): Generator<string> {
  const latest = new Map<string, number>();
  for (const message of sent.filter(({ payload }) => payload !== '')) {
    const { name, payload, qos } = message;
    const logged = log.get(name) ?? [];
    if (qos !== 1 && countOf(logged, payload) > 1)
      yield `D2: ${payload} with QoS ${qos} is in the log more than once`;
    if (!isMqttMessageAcknowledged(message)) continue;
    const at = logged.indexOf(payload);
    if (at < 0) yield `D1: ${payload} was acknowledged, but is not in the log`;
    else if (at < (latest.get(name) ?? 0))
      yield `D3: ${payload} has overtaken a message in the log`;
    latest.set(name, at);
  }
  for (const { payload, outcome } of wills) {
    const count = countOf(log.get('wills'), payload);
    if (count > (outcome === 'forbidden' ? 0 : 1))
      yield `D6: ${payload} is ${outcome}, and the log has ${count} of it`;
  }
}

function* checkDeliveries(
  { sent, log }: MqttHistory,
  { device, subscriptions, received }: SimulatedMqttSession,
): Generator<string> {
  for (const { name, payload, qos, retain } of received.filter((each) => each.payload !== '')) {
    const message = sent.find((each) => each.payload === payload);
    const copies = countOf(log.get(name), payload);
    if (message === undefined || copies === 0) {
      yield `D1: ${device} gets ${payload}, which was not sent or is not in the log`;
      continue;
    }
    if (qos !== 1 && countOf(payloadsOf(received, name), payload) > copies)
      yield `D2: ${device} gets ${payload} with QoS ${qos} more than once`;
    // Whether this subscription allows the device to get the message. A message from before the
    // subscription is allowed only if it is retained or was published twice, or if the subscription
    // is shared.
    const explains = (its: SimulatedMqttSubscription): boolean =>
      matches(its, name) &&
      qos === Math.min(its.qos, message.qos) &&
      message.sentMs < its.endedMs &&
      (message.acknowledgedMs > its.askedMs || retain || copies > 1 || isShared(its));
    if (!subscriptions.some(explains))
      yield `D4: ${device} gets ${payload} with QoS ${qos}, but had no such subscription then`;
  }
}

function* checkOrder(
  { sent, log }: MqttHistory,
  { device, subscriptions, received }: SimulatedMqttSession,
): Generator<string> {
  for (const [name, logged] of log) {
    const got = payloadsOf(received, name);
    if (!isRetained(name)) {
      const late = firstOutOfOrder([...new Set(got)], logged);
      if (late !== undefined) yield `D3: ${device} gets ${late} after a later message`;
      continue;
    }
    // Retained values must arrive in log order, and be no older than the last one before
    // subscribing.
    const askedMs = subscriptions[0]?.askedMs ?? 0;
    const known = sent.findLast(
      (each) => each.name === name && each.payload !== '' && each.acknowledgedMs < askedMs,
    );
    const old = firstOutOfOrder(
      got,
      logged.slice(known === undefined ? 0 : logged.indexOf(known.payload)),
    );
    if (old !== undefined) yield `D5: ${device} gets the old value "${old}" for ${name}`;
  }
}

function firstOutOfOrder(got: readonly string[], logged: readonly string[]): string | undefined {
  let at = -1;
  return got.find((payload) => (at = logged.indexOf(payload, at + 1)) < 0);
}

export const isMqttMessageAcknowledged = ({ acknowledgedMs }: SentMqttMessage): boolean =>
  acknowledgedMs < Infinity;
const isRetained = (name: string): boolean => name.startsWith('state/');
const isShared = ({ filter }: SimulatedMqttSubscription): boolean => filter.startsWith('$share/');
const matches = ({ filter }: SimulatedMqttSubscription, name: string): boolean =>
  mqttFilterCovers(parseMqttSubscription(filter)?.filter ?? filter, name);
const payloadsOf = (messages: readonly SimulatedMqttMessage[], name: string): string[] =>
  messages.filter((each) => each.name === name).map(({ payload }) => payload);
const countOf = (payloads: readonly string[] | undefined, payload: string): number =>
  payloads?.filter((each) => each === payload).length ?? 0;
