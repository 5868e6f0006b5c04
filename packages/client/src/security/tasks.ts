/** Maps high-level "tasks", such as `produce` or `consume`, to the ACL rights that they need. */
import { ACL_ACTIONS, ACL_CLUSTER_RESOURCE_NAME, ACL_RESOURCE_TYPES } from '@relevo/base/rights';
import type { Acl, AclAction, ResourceType, Right } from '@relevo/base/rights';
import { validateMqttAcl } from '@relevo/domain/mqtt-rules';
import { RelevoError } from '@relevo/client-connection/errors';
import {
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';

/** One name or several. `*` is all, and `orders.*` all that begin with `orders.`. */
type Names = string | readonly string[];

/** A right on a name or prefix. A trailing `*` is taken literally here; only the name `*` matches everything. */
export type RightPattern = Right & { readonly prefixed?: boolean };

export interface Tasks {
  /** The topics that the user may write to. */
  readonly produce?: Names;
  /** The topics that the user may read, with a consumer or a queue worker. */
  readonly consume?: Names;
  /** The consumer groups and queues that the user may join. */
  readonly group?: Names;
  /**
   * The transactional ids that the user may use. For a producer without a `transactionalId`, give
   * `CLIENT_ID-*`. For a processor, give its `transactionalIdPrefix` followed by `processor:*`.
   */
  readonly transact?: Names;
  /** The topics that the user may create, configure and delete. */
  readonly manage?: Names;
  /**
   * The groups or queues that the user may configure and delete. To let it reset offsets, grant
   * `group` and `consume` instead. For other changes of offsets, grant this and `consume`.
   */
  readonly manageGroup?: Names;
  /**
   * The subjects whose schemas the user may read. `produce` and `consume` already cover the
   * subjects TOPIC-key and TOPIC-value, but not other subjects that their schemas reference.
   */
  readonly readSchema?: Names;
  /** The subjects in which the user may register schemas. */
  readonly registerSchema?: Names;
  /** The schema subjects that the user may configure, and delete versions from. */
  readonly manageSchema?: Names;
  /** The MQTT topic filters that the user may publish to. A level may be the placeholder `{user}` or `{clientId}`. */
  readonly mqttPublish?: Names;
  /** The MQTT topic filters that the user may subscribe to. A shared subscription also needs `group`. */
  readonly mqttSubscribe?: Names;
  /** Lets the user describe the cluster, its metrics, and all topics, groups and transactions, but not read records. */
  readonly monitor?: boolean;
  /**
   * Grant this to the user that another cluster logs in as to mirror this one. It allows copying
   * the exact state of the groups that the user may describe, for the topics that it may read.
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

const RIGHTS: Readonly<Record<Task, readonly (readonly [ResourceType, ...AclAction[]])[]>> = {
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
export const ACL_TASK_NAMES = Object.fromEntries(
  [...TASKS, 'rights'].map((task) => [task, true]),
) as OptionNames<Tasks>;

/** Lists the ACL rights needed for tasks such as `produce`. Throws INVALID_ARGUMENT if `tasks` is empty. */
export function rightsForTasks(tasks: Tasks): NeededRight[] {
  const ofTasks = TASKS.flatMap((task) =>
    patternsOf(task, tasks).flatMap((pattern) =>
      RIGHTS[task].flatMap(([type, ...actions]) =>
        actions.map((action) => ({
          task,
          action,
          type,
          ...pattern,
          ...(type === 'cluster' && { name: ACL_CLUSTER_RESOURCE_NAME }),
        })),
      ),
    ),
  );
  const rights = [...ofTasks, ...checkedArray('rights', tasks.rights ?? []).map(single)];
  for (const right of rights) {
    const problem = right.type === 'mqttTopic' ? validateMqttAcl(right) : undefined;
    if (problem !== undefined) throw new RelevoError('INVALID_ARGUMENT', problem);
  }
  if (rights.length > 0) return rights;
  throw new RelevoError('INVALID_ARGUMENT', `name at least one task: ${TASKS.join(', ')}`);
}

function single(right: RightPattern): NeededRight {
  checkOptionNames('right', right, { action: true, type: true, name: true, prefixed: true });
  return {
    task: 'rights',
    action: checkedChoice('action', right.action, ACL_ACTIONS),
    type: checkedChoice('type', right.type, ACL_RESOURCE_TYPES),
    name: checkedString('name', right.name),
    prefixed: checkedBoolean('prefixed', right.prefixed ?? false),
  };
}

function patternsOf(task: Task, tasks: Tasks): Pick<Acl, 'name' | 'prefixed'>[] {
  if (task === 'monitor' || task === 'mirror' || task === 'operate')
    return checkedBoolean(task, tasks[task] ?? false) ? [{ name: '*', prefixed: false }] : [];
  const given = tasks[task] ?? [];
  return (typeof given === 'string' ? [given] : checkedArray(task, given)).map((one) => {
    const prefixed = checkedString(task, one) !== '*' && one.endsWith('*');
    const name = prefixed ? one.slice(0, -1) : one;
    if (RIGHTS[task][0]?.[0] === 'topic' && one !== '*' && !/^[\w.-]+$/.test(name)) {
      throw invalidArgument(task, 'the name of a topic, or its beginning followed by *', one);
    }
    return { name, prefixed };
  });
}
