/**
 * A node's `ExpiryClock`. It follows the metadata's record of when the cluster last ran, which the
 * active controller renews from here.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { ExpiryClock, ExpiryPause } from '@relevo/base/expiry-clock';
import { isWallClockSettled } from '@relevo/base/ports';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { RecordClusterRunningCommand } from '@relevo/controller/commands';
import {
  nextClusterLastAliveState,
  expiryPauseAfterDowntimeOf,
} from '@relevo/controller/cluster/expiry-pause';
import type { ClusterLastAliveState } from '@relevo/controller/cluster/expiry-pause';
import type { ClusterImage } from '@relevo/controller/image';
import type { ClusterLastRunRecord } from '@relevo/controller/parts/expiry';
import type { NodeComponent } from '../component.ts';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';

const REVIEW_EVERY_MS = 1000;
/** How often the log repeats that deletion is paused. */
const REMINDER_MS = 3_600_000;

export interface RetentionClockDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'logger' | 'metrics'
> {
  readonly image: () => ClusterImage;
  readonly settings: LiveNodeSettings;
  readonly controller: () => Recorder | undefined;
}

/** This node's controller. */
interface Recorder {
  isActive(): boolean;
  execute(command: RecordClusterRunningCommand): Promise<unknown>;
}

export class RetentionClock implements ExpiryClock, NodeComponent {
  readonly name = 'expiry clock';
  readonly #deps: RetentionClockDeps;
  readonly #pauses: boolean;
  #timer: TimerHandle | undefined;
  #isRecording = false;
  /** The pause that the log has last named, and when by the monotonic clock. */
  #loggedPause: (ExpiryPause & { readonly atMs: number }) | undefined;

  constructor(deps: RetentionClockDeps, { pauses }: { readonly pauses: boolean }) {
    this.#deps = deps;
    this.#pauses = pauses;
    deps.metrics.measure(
      'relevo_expiry_paused',
      '1 while deletion by age is paused, because more than a day has passed since the cluster last ran.',
      () => [{ value: this.pause() === undefined ? 0 : 1 }],
    );
  }

  nowMs(): number {
    const { clock } = this.#deps;
    const trustedMs = isWallClockSettled(clock) ? Infinity : (this.#last?.ranMs ?? 0);
    return Math.min(clock.wallMs(), trustedMs, this.pause()?.heldMs ?? Infinity);
  }

  pause(): ExpiryPause | undefined {
    const last = this.#last;
    return last && expiryPauseAfterDowntimeOf(last, this.#time());
  }

  readonly start = (): void => {
    this.#timer = this.#deps.timers.after(REVIEW_EVERY_MS, this.start);
    this.#recordLastRunIfDue();
    if (isWallClockSettled(this.#deps.clock)) this.#logPause();
  };

  /** Reviews at once, so that a setting that is lowered only for a moment ends the pause. */
  readonly imageChanged = (): void => this.#recordLastRunIfDue();

  readonly stop = (): void => this.#timer?.cancel();

  get #last(): ClusterLastRunRecord | undefined {
    return this.#deps.image().lastRun;
  }

  #time(): ClusterLastAliveState {
    const { clock, settings } = this.#deps;
    const pauseMs = this.#pauses ? settings.current['backup.restore.pause.ms'] : 0;
    return { wallMs: Math.floor(clock.wallMs()), pauseMs };
  }

  #recordLastRunIfDue(): void {
    const { clock, logger, timers } = this.#deps;
    if (!isWallClockSettled(clock)) return;
    const [image, time, controller] = [this.#deps.image(), this.#time(), this.#deps.controller()];
    if (controller?.isActive() !== true || this.#isRecording) return;
    if (nextClusterLastAliveState(image.lastRun, time) === image.lastRun) return;
    this.#isRecording = true;
    timers.soon(() => {
      controller
        .execute({ kind: 'noteRun', ...time })
        // Another controller has taken over, or the next review tries again.
        .catch((error: unknown) =>
          logger.debug('could not record that the cluster runs', { error: errorMessageOf(error) }),
        )
        .finally(() => (this.#isRecording = false));
    });
  }

  #logPause(): void {
    const { clock, logger } = this.#deps;
    const [pause, told, atMs] = [this.pause(), this.#loggedPause, clock.monotonicMs()];
    if (pause === undefined) {
      if (told !== undefined) logger.info('deletion by age goes on');
      this.#loggedPause = undefined;
      return;
    }
    if (told?.untilMs === pause.untilMs && atMs - told.atMs < REMINDER_MS) return;
    this.#loggedPause = { ...pause, atMs };
    logger.warn(
      'deletion by age is paused: more than a day has passed since the cluster last ran',
      {
        now: isoTime(clock.wallMs()),
        agesCountUpTo: isoTime(pause.heldMs),
        until: pause.untilMs === 0 ? 'a controller decides' : isoTime(pause.untilMs),
        do:
          'if the time is wrong, correct the clocks; to end the pause, run "relevo config set ' +
          'backup.restore.pause.ms=0" and unset it again; a higher value extends the pause',
      },
    );
  }
}

// oxlint-disable-next-line no-restricted-globals -- it only formats a time
const isoTime = (wallMs: number): string => new Date(wallMs).toISOString();
