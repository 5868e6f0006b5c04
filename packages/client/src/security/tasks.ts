/** What a service does, and the rights that this needs. */
import { CLUSTER_NAME } from '@relevo/base/rights';
import type { Acl, Action, ResourceType } from '@relevo/base/rights';
import { RelevoError } from '../errors.ts';
import { flag, list, text } from '../options.ts';
import type { NamesOf } from '../options.ts';

/** One name or several. `*` is all, and `orders.*` all that begin with `orders.`. */
type Names = string | readonly string[];

export interface Tasks {
  /** Writes to these topics. */
  readonly produce?: Names;
  /** Reads these topics: alone, in a group or as jobs. */
  readonly consume?: Names;
  /** Is a member of these groups, or a worker of these queues. */
  readonly group?: Names;
  /** Runs transactions with these transactional ids. */
  readonly transact?: Names;
  /** Creates, configures and deletes these topics. */
  readonly manage?: Names;
  /** Configures, resets and deletes these groups or queues. */
  readonly manageGroup?: Names;
  /** Sees the cluster, its metrics, and all topics, groups and transactions, but no records. */
  readonly monitor?: boolean;
  /** Changes the cluster: its settings, brokers and replicas, and also users and rights. */
  readonly operate?: boolean;
}

export type NeededRight = Pick<Acl, 'action' | 'type' | 'name' | 'prefixed'> & {
  readonly task: keyof Tasks;
};

const RIGHTS: Readonly<Record<keyof Tasks, readonly (readonly [ResourceType, ...Action[]])[]>> = {
  produce: [['topic', 'write']],
  consume: [['topic', 'read']],
  group: [['group', 'read']],
  transact: [['transactionalId', 'write']],
  manage: [['topic', 'create', 'delete', 'alter', 'alterConfigs']],
  manageGroup: [['group', 'read', 'delete', 'alterConfigs']],
  monitor: [
    ['cluster', 'describe', 'describeConfigs'],
    ['topic', 'describe', 'describeConfigs'],
    ['group', 'describe', 'describeConfigs'],
    ['transactionalId', 'describe'],
  ],
  operate: [['cluster', 'alter', 'alterConfigs']],
};

const TASKS = Object.keys(RIGHTS) as (keyof Tasks)[];
export const TASK_NAMES = Object.fromEntries(TASKS.map((task) => [task, true])) as NamesOf<Tasks>;

/** Throws INVALID_ARGUMENT without a task. */
export function rightsFor(tasks: Tasks): NeededRight[] {
  const rights = TASKS.flatMap((task) =>
    patternsOf(task, tasks).flatMap((pattern) =>
      RIGHTS[task].flatMap(([type, ...actions]) =>
        actions.map((action) => ({
          task,
          action,
          type,
          ...pattern,
          ...(type === 'cluster' && { name: CLUSTER_NAME }),
        })),
      ),
    ),
  );
  if (rights.length > 0) return rights;
  throw new RelevoError('INVALID_ARGUMENT', `name at least one task: ${TASKS.join(', ')}`);
}

function patternsOf(task: keyof Tasks, tasks: Tasks): Pick<Acl, 'name' | 'prefixed'>[] {
  if (task === 'monitor' || task === 'operate')
    return flag(task, tasks[task] ?? false) ? [{ name: '*', prefixed: false }] : [];
  const given = tasks[task] ?? [];
  return (typeof given === 'string' ? [given] : list(task, given)).map((one) => {
    const prefixed = text(task, one) !== '*' && one.endsWith('*');
    return { name: prefixed ? one.slice(0, -1) : one, prefixed };
  });
}
