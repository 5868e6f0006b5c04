/** Runs a switch. If it stops halfway, neither site takes writes, so its error then says how to go on. */
import type { Admin, MirrorPlan } from '@relevo/client';
import {
  isUnfinishedSwitch,
  mirrorArguments,
  unfinishedSwitchAdvice,
} from '@relevo/domain/mirror-hints';
import { explainError, type CommandContext } from '../context.ts';
import { CommandError } from '../exit-codes.ts';

type Mirrors = Admin['mirrors'];

const STATUS_MS = 4_000;
/** A switch that fails with one of these codes has not begun. */
const NOT_BEGUN = /^(MIRROR_NOT_FOUND|INVALID_|UNSUPPORTED_VERSION)|AUTHORIZATION_FAILED$/;

export async function runSwitch(
  context: CommandContext,
  mirrors: Mirrors,
  name: string,
  options: NonNullable<Parameters<Mirrors['switch']>[1]>,
): Promise<MirrorPlan> {
  if (options.execute !== true && options.cancel !== true) return mirrors.switch(name, options);
  const { signal } = context;
  try {
    return await mirrors.switch(name, { ...options, signal });
  } catch (error) {
    const advice = unfinishedSwitchAdvice(mirrorArguments(name, options.topics ?? []));
    const outcome = `the source may be frozen, so that neither site takes writes: ${advice}`;
    if (signal.aborted) throw new CommandError(`stopped before it finished; ${outcome}`);
    const { code, message } = explainError(error);
    const mayNeedAdvice = !NOT_BEGUN.test(code) && !message.includes(advice);
    if (error instanceof Error && mayNeedAdvice && (await mayBeUnfinished(mirrors, name)))
      error.message += `; ${outcome}`;
    throw error;
  }
}

const mayBeUnfinished = (mirrors: Mirrors, name: string): Promise<boolean> =>
  mirrors.settledStatus(name, { timeoutMs: STATUS_MS }).then(
    ({ state, problems }) => state === 'promoting' || problems.some(isUnfinishedSwitch),
    () => true,
  );
