/**
 * Lets the same disk code, such as log recovery, run either synchronously or asynchronously. The
 * code is a generator that yields each read or sync as a `DiskIoStep`, which the caller executes.
 */
import type { Disk, DiskFile } from '@relevo/base/ports';
import { isDiskError, isUnreadableDiskError } from './log-error.ts';
import { syncFileNow } from './checkpoint-file.ts';

export interface DiskIoStep {
  /** Whether the step is cheaper to run blocking than on a disk thread. */
  readonly isShort: boolean;
  now(): void;
  later(): Promise<void>;
}

export type DiskIoSteps<Result> = Generator<DiskIoStep, Result, void>;

/** Decides when long work must yield to the event loop. */
export interface YieldPolicy {
  /**
   * Returns a promise to await if the work must pause now, and otherwise undefined. Throws or
   * rejects to abort the work.
   */
  yieldIfDue(): Promise<void> | undefined;
}

/** Never pauses to let the event loop run. Use it for short tasks. */
export const NEVER_YIELD: YieldPolicy = { yieldIfDue: () => undefined };

/** Runs all steps, blocking. */
export function runStepsBlocking<Result>(steps: DiskIoSteps<Result>): Result {
  for (let next = steps.next(); ; next = steps.next()) {
    if (next.done === true) return next.value;
    next.value.now();
  }
}

/** Runs the steps asynchronously and calls `pace` between them. */
export async function runStepsInTimeSlices<Result>(
  steps: DiskIoSteps<Result>,
  pace: YieldPolicy,
): Promise<Result> {
  let next = steps.next();
  while (next.done !== true) {
    let failure: { readonly error: unknown } | undefined;
    try {
      if (next.value.isShort) next.value.now();
      else await next.value.later();
      await pace.yieldIfDue();
    } catch (error) {
      failure = { error };
    }
    next = failure === undefined ? steps.next() : steps.throw(failure.error);
  }
  return next.value;
}

/** A step that does nothing, so that long computations can yield to the event loop. */
export const YIELD_STEP: DiskIoStep = {
  isShort: true,
  now: () => undefined,
  later: () => Promise.resolve(),
};

/** Up to this size, a synchronous read costs less than handing the read to the thread pool. */
export const SHORT_READ_BYTES = 16_384;

/** Reads a whole file that can be rebuilt. Undefined if it is missing or unreadable. */
export function* readRebuildableFileSteps(
  disk: Disk,
  path: string,
): DiskIoSteps<Uint8Array | undefined> {
  let file: DiskFile | undefined;
  try {
    file = disk.open(path, 'readOnly');
    const read = readStep(file, file.size());
    yield read;
    return read.bytes;
  } catch (error) {
    if (isUnreadableDiskError(error)) return undefined;
    throw error;
  } finally {
    file?.close();
  }
}

function readStep(file: DiskFile, length: number): DiskIoStep & { bytes: Uint8Array } {
  const step = {
    isShort: length <= SHORT_READ_BYTES,
    bytes: new Uint8Array(0) as Uint8Array,
    now: (): void => {
      const into = new Uint8Array(length);
      step.bytes = into.subarray(0, file.readSync(into, 0));
    },
    later: async (): Promise<void> => {
      step.bytes = await file.read(0, length);
    },
  };
  return step;
}

export const fsyncOpenFileStep = (file: DiskFile): DiskIoStep => ({
  isShort: false,
  now: () => file.datasyncNow(),
  later: () => file.datasync(),
});

export const syncDirectoryStep = (disk: Disk, directory: string): DiskIoStep => ({
  isShort: false,
  now: () => disk.syncDirectoryNow(directory),
  later: () => disk.syncDirectory(directory),
});

/** Syncs an existing file. Does nothing if there is none. */
export const syncFileStep = (disk: Disk, path: string): DiskIoStep => ({
  isShort: false,
  now: () => syncFileNow(disk, path),
  later: () => syncFile(disk, path),
});

async function syncFile(disk: Disk, path: string): Promise<void> {
  try {
    const file = disk.open(path, 'existing');
    try {
      await file.datasync();
    } finally {
      file.close();
    }
  } catch (error) {
    if (!isDiskError(error, 'NOT_FOUND')) throw error;
  }
}
