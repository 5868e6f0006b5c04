/** Maps high-level "tasks", such as `produce` or `consume`, to the ACL rights that they need. */
import { ACTIONS, CLUSTER_NAME, RESOURCE_TYPES } from '@relevo/base/rights';
import type { Acl, Action, ResourceType, Right } from '@relevo/base/rights';
import { validateMqttRule } from '@relevo/domain/mqtt-rules';
import { RelevoError } from '../errors.ts';
import { checkNames, flag, invalid, list, oneOf, text } from '../options.ts';
import type { NamesOf } from '../options.ts';

/** One name or several. `*` is all, and `orders.*` all that begin with `orders.`. */
type Names = string | readonly string[];

/** A right on a name or prefix. A trailing `*` is taken literally here; only the name `*` matches everything. */
export type RightPattern = Right & { readonly prefixed?: boolean };

export interface Tasks {
  /** Writes to these topics. */
  readonly produce?: Names;
  /** Reads these topics: alone, in a group or as jobs. */
  readonly consume?: Names;
  /** The consumer groups and queues that the user may join. */
  readonly group?: Names;
  /**
   * The transactional ids that the user may use. For a producer without a `transactionalId`, give
   * `CLIENT_ID-*`. For a processor, give its `transactionalIdPrefix` followed by `processor:*`.
   */
  readonly transact?: Names;
  /** Creates, configures and deletes these topics. */
  readonly manage?: Names;
  /**
   * The groups or queues that the user may configure and delete. Resetting their offsets needs the
   * tasks `group` and `consume` instead; any other change of offsets needs `consume` too.
   */
  readonly manageGroup?: Names;
  /** Reads the schemas of these subjects. `produce` and `consume` include that for TOPIC-key and TOPIC-value, but not for their references. */
  readonly readSchema?: Names;
  /** Adds versions to these subjects. */
  readonly registerSchema?: Names;
  /** Configures these subjects, and deletes their versions. */
  readonly manageSchema?: Names;
  /** Publishes over MQTT to the names that match these filters. A level may be `{user}` or `{clientId}`. */
  readonly mqttPublish?: Names;
  /** Receives over MQTT what matches these filters. A shared subscription also needs `group`. */
  readonly mqttSubscribe?: Names;
  /** Lets the user describe the cluster, its metrics, and all topics, groups and transactions, but not read records. */
  readonly monitor?: boolean;
  /**
   * For the user with which another cluster mirrors this one. It lets the mirror copy the exact
   * state of groups, limited to the groups that the user may describe and the topics that it may
   * read.
   */
  readonly mirror?: boolean;
  /** Lets the user change the cluster's settings, brokers and replicas, and also its users and ACLs. */
  readonly operate?: boolean;
  /** Individual ACL rights, for when a bundle such as `produce` or `manage` would grant too much. */
  readonly rights?: readonly RightPattern[];
}

export type NeededRight = Pick<Acl, 'action' | 'type' | 'name' | 'prefixed'> & {
  readonly task: keyof Tasks;
};

type Task = Exclude<keyof Tasks, 'rights'>;

const RIGHTS: Readonly<Record<Task, readonly (readonly [ResourceType, ...Action[]])[]>> = {
  produce: [['topic', 'write']],
  consume: [['topic', 'read']],
  group: [['group', 'read']],
  transact: [['transactionalId', 'write']],
  manage: [['topic', 'create', 'delete', 'alter', 'alterConfigs']],
  manageGroup: [['group', 'delete', 'alterConfigs']],
  readSchema: [['subject', 'read']],
  registerSchema: [['subject', 'write']],
  manageSchema: [['subject', 'delete', 'alterConfigs']],
  mqttPublish: [['mqttTopic', 'write']],
  mqttSubscribe: [['mqttTopic', 'read']],
  monitor: [
    ['cluster', 'describe', 'describeConfigs'],
    ['topic', 'describe', 'describeConfigs'],
    ['group', 'describe', 'describeConfigs'],
    ['transactionalId', 'describe'],
  ],
  mirror: [['cluster', 'clusterAction']],
  operate: [['cluster', 'alter', 'alterConfigs']],
};

const TASKS = Object.keys(RIGHTS) as Task[];
export const TASK_NAMES = Object.fromEntries(
  [...TASKS, 'rights'].map((task) => [task, true]),
) as NamesOf<Tasks>;

/** Lists the ACL rights needed for tasks such as `produce`. Throws INVALID_ARGUMENT if `tasks` is empty. */
export function rightsFor(tasks: Tasks): NeededRight[] {
  const ofTasks = TASKS.flatMap((task) =>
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
  const rights = [...ofTasks, ...list('rights', tasks.rights ?? []).map(single)];
  for (const right of rights) {
    const problem = right.type === 'mqttTopic' ? validateMqttRule(right) : undefined;
    if (problem !== undefined) throw new RelevoError('INVALID_ARGUMENT', problem);
  }
  if (rights.length > 0) return rights;
  throw new RelevoError('INVALID_ARGUMENT', `name at least one task: ${TASKS.join(', ')}`);
}

function single(right: RightPattern): NeededRight {
  checkNames('right', right, { action: true, type: true, name: true, prefixed: true });
  return {
    task: 'rights',
    action: oneOf('action', right.action, ACTIONS),
    type: oneOf('type', right.type, RESOURCE_TYPES),
    name: text('name', right.name),
    prefixed: flag('prefixed', right.prefixed ?? false),
  };
}

function patternsOf(task: Task, tasks: Tasks): Pick<Acl, 'name' | 'prefixed'>[] {
  if (task === 'monitor' || task === 'mirror' || task === 'operate')
    return flag(task, tasks[task] ?? false) ? [{ name: '*', prefixed: false }] : [];
  const given = tasks[task] ?? [];
  return (typeof given === 'string' ? [given] : list(task, given)).map((one) => {
    const prefixed = text(task, one) !== '*' && one.endsWith('*');
    const name = prefixed ? one.slice(0, -1) : one;
    if (RIGHTS[task][0]?.[0] === 'topic' && one !== '*' && !/^[\w.-]+$/.test(name)) {
      throw invalid(task, 'the name of a topic, or its beginning followed by *', one);
    }
    return { name, prefixed };
  });
}
