/** Logins, and the APIs for ACLs, quotas and users. */
import { ADMIN } from '../../../lib/secure-files.ts';
import { CREDENTIAL, PLAIN_LOGIN } from '../login.ts';
import type { Message } from '../messages.ts';
import { TOPIC } from '../scene.ts';
import type { Scene } from '../scene.ts';
import { asked } from '../variations.ts';
import type { Base } from '../variations.ts';

const [ANY, LITERAL, PREFIXED] = [1, 3, 4];
const ALLOW_READ = { operation: 3, permissionType: 3 };

const acl = ({ name }: Scene): Message => ({
  resourceType: TOPIC,
  resourceName: `${name}-a`,
  resourcePatternType: LITERAL,
  principal: `User:${name}`,
  host: '*',
  ...ALLOW_READ,
});
const filter = ({ name }: Scene): Message => ({
  resourceTypeFilter: TOPIC,
  resourceNameFilter: `${name}-a`,
  patternTypeFilter: LITERAL,
  principalFilter: `User:${name}`,
  hostFilter: '*',
  ...ALLOW_READ,
});
const OTHER_FILTERS = {
  resourceTypeFilter: [ANY],
  patternTypeFilter: [ANY, 2],
  operation: [ANY, 2, 8],
  permissionType: [ANY, 2],
};
const quota = ({ name }: Scene, types: readonly string[] = ['user']): Message => ({
  entries: [
    {
      entity: types.map((entityType) => ({ entityType, entityName: name })),
      ops: [{ key: 'producer_byte_rate', value: 1e9 }],
    },
  ],
});
const quotaFilter = ({ name }: Scene): Message => ({
  components: [{ entityType: 'user', match: name }],
});
const password = ({ name }: Scene): Message => ({ upsertions: [{ name, ...CREDENTIAL }] });

const after =
  (api: string, request: Base['request']) =>
  async (scene: Scene): Promise<void> => {
    await scene.must(api, request(scene));
    await scene.caughtUp();
  };
const shown =
  (api: string, request: Base['request']) =>
  async (scene: Scene): Promise<string> => {
    await scene.caughtUp();
    return asked(scene, api, request(scene));
  };

const withAcls = after('CreateAcls', (scene) => ({
  creations: [
    {},
    { resourceName: '*' },
    { resourceName: scene.name, resourcePatternType: PREFIXED },
    { permissionType: 2 },
    { operation: 2, host: '192.0.2.7' },
  ].map((other) => ({ ...acl(scene), ...other })),
}));
const withPassword = after('AlterUserScramCredentials', password);
const acls = shown('DescribeAcls', ({ name }) => ({
  resourceTypeFilter: ANY,
  patternTypeFilter: ANY,
  operation: ANY,
  permissionType: ANY,
  principalFilter: `User:${name}`,
}));
const users = ({ name }: Scene): Message => ({ users: [{ name }] });
const passwords = shown('DescribeUserScramCredentials', users);

/** Kafka fails when a record or an error message gets too long. */
const TOO_LONG = /32767/;

export const SECURITY: readonly Base[] = [
  {
    api: 'CreateAcls',
    request: (scene) => ({ creations: [acl(scene)] }),
    effect: acls,
    also: {
      resourceType: [ANY, 4, 5, 6, 7],
      resourcePatternType: [ANY, 2],
      operation: [ANY, 15],
      permissionType: [ANY, 2],
    },
    except: TOO_LONG,
  },
  { api: 'DescribeAcls', prepare: withAcls, request: filter, also: OTHER_FILTERS },
  {
    api: 'DeleteAcls',
    prepare: withAcls,
    request: (scene) => ({ filters: [filter(scene)] }),
    effect: acls,
    also: OTHER_FILTERS,
  },
  {
    api: 'AlterClientQuotas',
    request: quota,
    effect: shown('DescribeClientQuotas', quotaFilter),
    also: {
      entityType: ['client-id'],
      key: [
        'consumer_byte_rate',
        'request_percentage',
        'controller_mutation_rate',
        'connection_creation_rate',
      ],
      value: [-1, 0, 0.5, 1.5, 1e19, Infinity],
    },
    // The default is for the users of other cases too.
    except: /32767|entityName=null/,
  },
  ...[
    ['user', 'client-id'],
    ['client-id', 'user'],
    ['user', 'client-id', 'user'],
    ['user', 'ip'],
    ['ip', 'client-id', 'user'],
  ].map((types): Base => ({
    api: 'AlterClientQuotas',
    title: `parts ${types.join(' ')}`,
    request: (scene) => quota(scene, types),
    effect: shown('DescribeClientQuotas', quotaFilter),
    except: /=/,
  })),
  {
    api: 'DescribeClientQuotas',
    prepare: after('AlterClientQuotas', quota),
    request: quotaFilter,
    shows: (item, { name }) => !('entity' in item) || JSON.stringify(item).includes(name),
    also: { entityType: ['client-id', 'ip'], matchType: [2] },
    except: TOO_LONG,
  },
  {
    api: 'AlterUserScramCredentials',
    title: 'set',
    request: password,
    effect: passwords,
    also: { iterations: [4095, 16_384, 16_385] },
    except: TOO_LONG,
  },
  {
    api: 'AlterUserScramCredentials',
    title: 'delete',
    prepare: withPassword,
    request: ({ name }) => ({ deletions: [{ name, mechanism: 1 }] }),
    effect: passwords,
  },
  {
    api: 'DescribeUserScramCredentials',
    prepare: withPassword,
    request: users,
    shows: (item, { name }) => item['errorCode'] !== 0 || item['user'] === name,
  },
];

const handshake = (): Message => ({ mechanism: 'PLAIN' });
const asStranger = (scene: Scene): Promise<void> => Promise.resolve((scene.user = undefined));
const authentication = (title: string, text: string, mechanism = 'PLAIN'): Base => ({
  api: 'SaslAuthenticate',
  title,
  prepare: (scene) => asStranger(scene).then(() => scene.must('SaslHandshake', { mechanism })),
  request: () => ({ authBytes: Buffer.from(text) }),
});

/** On a listener without logins. */
export const NEEDLESS_LOGINS: readonly Base[] = [
  { api: 'SaslHandshake', title: 'needless', request: handshake },
  {
    api: 'SaslAuthenticate',
    title: 'needless',
    request: () => ({ authBytes: Buffer.from(PLAIN_LOGIN) }),
  },
];

export const LOGINS: readonly Base[] = [
  {
    api: 'SaslHandshake',
    prepare: asStranger,
    request: handshake,
    also: { mechanism: ['SCRAM-SHA-256', 'SCRAM-SHA-512', 'GSSAPI', 'plain'] },
    except: TOO_LONG,
  },
  authentication('PLAIN', PLAIN_LOGIN),
  authentication('SCRAM without a nonce', 'n,,n=admin', 'SCRAM-SHA-256'),
  ...Object.entries({
    'a wrong password': `${PLAIN_LOGIN}!`,
    'an unknown user': '\0unknown\0password',
    'for itself': ADMIN.username + PLAIN_LOGIN,
    'for another user': `other${PLAIN_LOGIN}`,
  }).map(([title, text]) => ({ ...authentication(title, text), except: /=/ })),
  { api: 'SaslAuthenticate', title: 'after the login', request: () => ({}), except: /=/ },
  {
    api: 'Metadata',
    title: 'before the login',
    versions: [12],
    prepare: asStranger,
    request: () => ({}),
    except: /=/,
  },
];
