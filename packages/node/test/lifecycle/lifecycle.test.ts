/** Parts of a broker's lifecycle: finding the controller, and checking the disk. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { brokerId, term } from '@relevo/base/ids';
import { OverloadTimeoutScaler } from '@relevo/base/overload-timeout-scaler';
import { RpcError } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { notControllerError } from '#compiled/controller/controller-errors';
import { ControllerLocator } from '#compiled/lifecycle/controller-locator';
import { DiskHealthCheck } from '#compiled/lifecycle/disk-health-check';
import type { ControllerInfo } from '#compiled/metadata/metadata-publisher';
import type { SimulatedDisk } from '@relevo/simulation/simulated-disk';
import { SimulationWorld } from '@relevo/simulation/world';
import { describe, expect, test } from 'vitest';

const info = (id: number): ControllerInfo => ({
  id: brokerId(id),
  address: `c${id}:1`,
  term: term(1),
});

describe('the controller to ask', () => {
  const broken = new RpcError('UNAVAILABLE', 'connection refused');

  test('is each controller in turn, while none is known', () => {
    const locator = new ControllerLocator({
      addresses: () => ['c1:1', 'c2:1'],
      known: () => undefined,
    });
    const asked = Array.from({ length: 3 }, () => {
      const address = locator.address();
      expect(locator.failed(address, broken)).toBe(false);
      return address;
    });
    expect(asked).toEqual(['c1:1', 'c2:1', 'c1:1']);
  });

  test('is the one in the metadata until it fails, then others until the metadata names a new one', () => {
    let known = info(2);
    const locator = new ControllerLocator({
      addresses: () => ['c1:1', 'c2:1'],
      known: () => known,
    });
    expect(locator.address()).toBe('c2:1');
    locator.failed('c2:1', broken);
    expect(locator.address()).toBe('c2:1');
    locator.failed('c2:1', broken);
    expect(locator.address()).toBe('c1:1');
    known = info(3);
    locator.moved();
    expect(locator.address()).toBe('c3:1');
  });

  test('is the one that an error names, until that one fails', () => {
    const locator = new ControllerLocator({
      addresses: () => ['c1:1', 'c2:1'],
      known: () => undefined,
    });
    expect(locator.failed('c1:1', notControllerError(info(3)))).toBe(true);
    expect(locator.address()).toBe('c3:1');
    locator.succeeded('c3:1');
    expect(locator.address()).toBe('c3:1');
    expect(locator.failed('c3:1', broken)).toBe(false);
    expect(locator.address()).toBe('c1:1');
  });

  test('changes if a controller refuses without naming another one', () => {
    const locator = new ControllerLocator({
      addresses: () => ['c1:1', 'c2:1'],
      known: () => undefined,
    });
    expect(locator.failed('c1:1', notControllerError(info(1)))).toBe(false);
    expect(locator.failed('c2:1', notControllerError(undefined))).toBe(false);
    expect(notControllerError(undefined).status).toBe(ERROR_CODE_TABLE.NOT_CONTROLLER.status);
  });
});

describe('the disk check', () => {
  async function withProof(
    scenario: (
      proof: DiskHealthCheck,
      disk: SimulatedDisk,
      world: SimulationWorld,
      ports: InjectableIoPorts,
    ) => Promise<void>,
  ): Promise<void> {
    const world = new SimulationWorld({ seed: 1, disk: { capacityBytes: 1024 } });
    const process = world.process('broker');
    await world.run(async () => {
      const ports = await new Promise<InjectableIoPorts>((resolve) => process.boot(resolve));
      ports.disk.makeDirectory('/data');
      const proof = new DiskHealthCheck(ports, { directory: '/data' });
      await scenario(proof, process.disk, world, ports);
      proof.close();
    });
  }

  test('runs at most two fsyncs a second, and none if the log has just synced', () =>
    withProof(async (proof, disk, world) => {
      const written = (): number => disk.contents('/data/heartbeat')[0] ?? 0;
      for (let i = 0; i < 40; i++) {
        expect(proof.syncMs()).toBeLessThan(50);
        await world.sleep(250);
      }
      const count = written();
      expect(count).toBeGreaterThan(9);
      expect(count).toBeLessThan(22);
      for (let i = 0; i < 40; i++) {
        proof.synced(3);
        expect(proof.syncMs()).toBe(3);
        await world.sleep(250);
      }
      expect(written() - count).toBeLessThan(2);
    }));

  test('reports how long an fsync has been hanging, and recovers when it is done', () =>
    withProof(async (proof, disk, world) => {
      proof.syncMs();
      await world.sleep(600);
      disk.hang();
      proof.syncMs();
      await world.sleep(2000);
      expect(proof.syncMs()).toBeGreaterThan(1990);
      disk.unhang();
      await world.sleep(600);
      proof.syncMs();
      await world.sleep(100);
      expect(proof.syncMs()).toBeLessThan(50);
    }));

  test.each([
    ['during', 20],
    ['after', 320],
  ])('a stall of the process %s an fsync leaves %i ms of it', async (when, expectedMs) => {
    const world = new SimulationWorld({ seed: 1 });
    const process = world.process('broker');
    await world.run(async () => {
      const ports = await new Promise<InjectableIoPorts>((resolve) => process.boot(resolve));
      ports.disk.makeDirectory('/data');
      const localHealth = new OverloadTimeoutScaler(ports);
      const check = new DiskHealthCheck({ ...ports, localHealth }, { directory: '/data' });
      await world.sleep(1000);
      if (when === 'after') check.synced(320);
      localHealth.timers.after(1, () => undefined);
      process.pause();
      await world.sleep(301);
      process.resume();
      await world.sleep(5);
      if (when === 'during') check.synced(320);
      expect(Math.abs(check.syncMs() - expectedMs)).toBeLessThan(5);
    });
  });

  test('does not trust the disk again after a failed fsync (invariant L3)', () =>
    withProof(async (proof, disk, world) => {
      disk.fail({ operation: 'datasync' });
      proof.syncMs();
      await world.sleep(100);
      expect(proof.syncMs()).toBe(-1);
      await world.sleep(10_000);
      expect(proof.syncMs()).toBe(-1);
    }));

  test('notices that the directory is gone, though its open files can still be synced', () =>
    withProof(async (proof, disk, world) => {
      proof.syncMs();
      await world.sleep(100);
      expect(proof.syncMs()).toBeGreaterThanOrEqual(0);
      disk.port().removeTree('/data');
      proof.synced(3);
      expect(proof.syncMs()).toBe(-1);
    }));

  test('does not treat a full disk as a failure', () =>
    withProof(async (proof, disk, world) => {
      disk.fail({ operation: 'write', code: 'FULL', times: 100 });
      proof.syncMs();
      await world.sleep(100);
      expect(proof.syncMs()).toBeGreaterThanOrEqual(0);
    }));
});
