/**
 * The behaviours of simulated MQTT devices. Their topics are `data/SENSOR/0`, `data/SENSOR/1`,
 * `state/SENSOR` (retained messages) and `wills`. Each device calls `rest` to report that it is
 * done: the faults are over, and all its requests are answered.
 */
import type { QoS } from 'mqtt-packet';
import { sleepAsActor } from '../workload-context.ts';
import type { SimulatedClientActor } from '../workload-context.ts';
import { MqttDevice } from './mqtt-device.ts';
import type { MqttWorkloadContext } from './mqtt-history.ts';

export type MqttDeviceBehavior = (
  actor: SimulatedClientActor<MqttWorkloadContext>,
  rest: () => void,
) => Promise<void>;

const UNANSWERED_MAX = 5;
const STEP_MS = 100;
/** After this many messages the devices publish less often, to keep long runs cheap to simulate. */
const BUSY_MESSAGES = 150;

export const runMqttSensor: MqttDeviceBehavior = async (actor, rest) => {
  const { name, prng, stage } = actor;
  const device = new MqttDevice(actor, prng.chance(0.8));
  const levels = prng.pick<QoS[]>([[1], [2], [0, 1, 2], [1, 2]]);
  const publish = (): void => {
    for (
      let left = prng.pick([0, 1, 1, 3]);
      left > 0 && device.unanswered < UNANSWERED_MAX;
      left--
    ) {
      const retain = prng.chance(0.3);
      device.publish({
        name: retain ? `state/${name}` : `data/${name}/${prng.integer(0, 1)}`,
        payload: retain && prng.chance(0.15) ? '' : `m${stage.history.sent.length}`,
        qos: prng.pick(levels),
        retain,
      });
    }
  };
  await roam(device, { hasWill: true, onStep: publish });
  device.leave(prng.pick(['politely', 'abruptly']));
  rest();
};

/** A device that keeps one subscription, and repeatedly adds and removes a second one. */
export const runMqttSubscriber: MqttDeviceBehavior = async (actor, rest) => {
  const { prng } = actor;
  const device = new MqttDevice(actor, true);
  const [first, second] = [prng.pick<QoS>([1, 2, 2]), prng.pick<QoS>([0, 1, 2])];
  await device.connect({ hasWill: false });
  device.subscribe('data/+/0', first);
  const change = (): void => {
    if (device.unanswered > 0) return;
    if (prng.chance(0.1)) return device.subscribe('+/+/1/#', second);
    if (prng.chance(0.03)) return device.unsubscribe('+/+/1/#');
    if (prng.chance(0.03)) device.subscribe('data/+/0', first);
  };
  await roam(device, { onStep: change });
  await stay(device, rest);
};

export const runMqttSharedSubscriber: MqttDeviceBehavior = async (actor, rest) => {
  const device = new MqttDevice(actor, true);
  await device.connect({ hasWill: false });
  device.subscribe('$share/workers/data/+/1', 1);
  await roam(device, {});
  await stay(device, rest);
};

/** A device that keeps reconnecting with a clean session to read the retained messages, also after the faults. */
export const runMqttRetainedReader: MqttDeviceBehavior = async (actor, rest) => {
  const device = new MqttDevice(actor, false);
  const onConnect = (): void => device.subscribe('state/#', actor.prng.pick([1, 2]));
  await roam(device, { onConnect });
  device.leave('politely');
  await stay(device, rest, onConnect);
};

/** A device that connects only once. If its broker dies, the cluster must send its will without a reconnect. */
export const runMqttConnectOnceDevice: MqttDeviceBehavior = async (actor, rest) => {
  const device = new MqttDevice(actor, actor.prng.chance(0.5));
  await device.connect({ hasWill: true });
  while (actor.stage.phase !== 'ending') await sleepAsActor(actor, STEP_MS);
  device.leave('abruptly');
  rest();
};

interface Habits {
  readonly hasWill?: boolean;
  readonly onConnect?: () => void;
  readonly onStep?: () => void;
}

/** Connects and disconnects a device at random, until the faults are over and all its requests are answered. */
async function roam(
  device: MqttDevice,
  { hasWill = false, onConnect, onStep }: Habits,
): Promise<void> {
  const { actor } = device;
  const { prng, stage } = actor;
  const leaveChance = prng.pick([0.02, 0.1, 0.2]);
  while (stage.phase !== 'ending' || device.unanswered > 0) {
    if (!device.isConnected) await device.connect({ hasWill }).then(onConnect);
    else if (stage.phase !== 'ending') {
      onStep?.();
      if (prng.chance(leaveChance)) {
        await sleepAsActor(actor, prng.exponential(10));
        device.leave(prng.pick(['politely', 'abruptly', 'silently']));
        await sleepAsActor(actor, prng.pick([0, 0, 100, 1_000]));
        continue;
      }
    }
    await sleepAsActor(
      actor,
      prng.between(0, 2 * STEP_MS) * (stage.history.sent.length < BUSY_MESSAGES ? 1 : 4),
    );
  }
}

/** Keeps a device connected until its process is killed. Calls `rest` whenever all its requests are answered. */
async function stay(device: MqttDevice, rest: () => void, onConnect?: () => void): Promise<never> {
  for (;;) {
    if (!device.isConnected) await device.connect({ hasWill: false }).then(onConnect);
    if (device.unanswered === 0) rest();
    await sleepAsActor(device.actor, STEP_MS);
  }
}
