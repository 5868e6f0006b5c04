/** Makes cases from a valid request: in each version as it is, and with one field changed at a time. */
import { ZERO_UUID } from '@relevo/base/ids';
import { answerText } from './answer-text.ts';
import type { View } from './answer-text.ts';
import { completed, shapeOf, versionsOf } from './messages.ts';
import type { Field, Message } from './messages.ts';
import { NOT_UTF8, Scene } from './scene.ts';

export interface Case {
  readonly api: string;
  /** Unique, and starts with the API. */
  readonly name: string;
  /** It uses a name that other cases use too, such as the empty one. */
  readonly runsAlone?: boolean;
  /** Who sends the request: a key of `USERS`. The admin prepares it, and looks at its effect. */
  readonly user?: string;
  /** Returns what the broker has answered. */
  readonly run: (scene: Scene) => Promise<string>;
}

export interface Base extends View {
  readonly api: string;
  /** All its cases change one thing, and a slow broker refuses a change that another has overtaken (K9). */
  readonly runsAlone?: boolean;
  /** Tells several of one API apart. */
  readonly title?: string;
  /** Default: all. The fields are varied in the first and the last. */
  readonly versions?: readonly number[];
  /** Runs first. Before it, the scene has a shared topic with three records. */
  readonly prepare?: (scene: Scene) => Promise<unknown>;
  /** With the fields of all versions. */
  readonly request: (scene: Scene) => Message;
  /** Shows what the request has changed. */
  readonly effect?: (scene: Scene) => Promise<string>;
  /** Further values, by the name of the field. */
  readonly also?: Readonly<Record<string, readonly (string | number)[]>>;
  /** Variations that are left out, because they would end the broker, disturb other cases, or wait. */
  readonly except?: RegExp;
}

type Change = (old: unknown, scene: Scene) => unknown;
type Variation = readonly [name: string, change: Change];

const labelOf = (text: string): string =>
  text === '' ? 'empty' : text.length > 100 ? `${text.length} long` : text;

const fixed = (...values: readonly unknown[]): Variation[] =>
  values.map((value) => [labelOf(String(value)), () => value]);

const integers = (min: number, max: number): Variation[] => [
  ...fixed(-2, -1, 0),
  ['+1', (old) => Number(old) + 1],
  ['min', () => min],
  ['max', () => max],
];

const VALUES: Readonly<Record<string, readonly Variation[]>> = {
  bool: [['flipped', (old) => old !== true]],
  int8: integers(-128, 127),
  int16: integers(-32_768, 32_767),
  int32: integers(-(2 ** 31), 2 ** 31 - 1),
  int64: integers(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER),
  string: [
    ...fixed(''),
    ['other', (_, { name }) => `${name}-other`],
    ['odd', (_, { name }) => `${name} é/:\n`],
    ['odd bytes', (_, { name }) => name + NOT_UTF8],
    ...[249, 250, 32_767].map((length): Variation => [
      `${length} long`,
      (_, { name }) => name.padEnd(length, 'x'),
    ]),
  ],
  uuid: [
    ['zero', () => ZERO_UUID],
    ['other', () => 'b3RoZXItdG9waWMtaWQhIQ'],
  ],
  bytes: [
    ['empty', () => new Uint8Array(0)],
    ['odd', () => Uint8Array.of(255, 1, 2)],
  ],
};

function variationsOf(
  base: Base,
  fields: readonly Field[],
  message: Message,
  path = '',
): Variation[] {
  return fields.flatMap((field) => {
    const { name, isList } = field;
    const value = message[name];
    const first: unknown = Array.isArray(value) ? value[0] : value;
    const ofItem =
      field.fields === undefined
        ? [...(VALUES[field.type] ?? []), ...fixed(...(base.also?.[name] ?? []))]
            .filter(([, change]) => isList || change(first, BLANK) !== first)
            .map(([what, change]): Variation => [
              `${path}${name}=${isList ? `[${what}]` : what}`,
              change,
            ])
        : (first ?? null) === null
          ? []
          : variationsOf(base, field.fields, first as Message, `${path}${name}.`);
    const ofWhole: Variation[] = field.isNullable && value !== null ? fixed(null) : [];
    if (isList && (value === null || first !== undefined)) ofWhole.push(['[]', () => []]);
    if (isList && first !== undefined) ofWhole.push(['twice', (old) => [old, old].flat()]);
    const inList =
      (change: Change): Change =>
      (old, scene) => {
        const [head, ...rest] = (old ?? []) as unknown[];
        return [change(head ?? 0, scene), ...rest];
      };
    return [
      ...ofWhole.map(([what, change]): Variation => [`${path}${name}=${what}`, change]),
      ...ofItem.map(([what, change]): Variation => [what, isList ? inList(change) : change]),
    ].map(([what, change]): Variation => [
      what,
      (old, scene) => ({ ...(old as Message), [name]: change((old as Message)[name], scene) }),
    ]);
  });
}

/** For the form of requests, before there is a broker. Its values are none of those that are tried. */
const BLANK = Object.assign(new Scene({ address: '', name: '', topics: new Map() }, 'blank'), {
  topic: 'blank',
  memberId: 'blank',
  epoch: 9,
  producerId: 9,
  sessionId: 9,
});

const SHARED_NAME = /(group(Id|s|Ids|sNames)|resourceName)=\[?empty/;
/** Other producers have these ids. */
const FOREIGN = /[pP]roducerId(Filters)?=\[?(0|\+1)\]?$/;

/** What an old version may treat in another way than the last: things that are missing or do not match. */
const TRIED_IN_FIRST = /=\[?(empty|other|null|twice|-1|\+1|\])\]?$/;

export function casesOf(base: Base): Case[] {
  const { api, versions = versionsOf(api), request } = base;
  const variationsIn = (version: number | undefined): Variation[] => {
    const { fields } = shapeOf(api, 'Request', version);
    return variationsOf(base, fields, completed(fields, request(BLANK)));
  };
  const ofLast = variationsIn(versions.at(-1));
  const ofFirst = variationsIn(versions[0]).filter(
    ([what]) => TRIED_IN_FIRST.test(what) || !ofLast.some(([other]) => other === what),
  );
  return versions.flatMap((version) => {
    const varied = version === versions.at(-1) ? ofLast : version === versions[0] ? ofFirst : [];
    const all: Variation[] = [['valid', (old) => old], ...varied];
    return all
      .filter(([what]) => !FOREIGN.test(what) && base.except?.test(what) !== true)
      .map((variation) => caseOf(base, version, variation));
  });
}

export function caseOf(base: Base, version: number, [what, change]: Variation): Case {
  const { api, title, prepare, request, effect } = base;
  const { fields } = shapeOf(api, 'Request', version);
  return {
    api,
    name: `${api} v${version} ${title === undefined ? '' : `${title}: `}${what}`,
    runsAlone: base.runsAlone === true || SHARED_NAME.test(what),
    async run(scene) {
      scene.version = version;
      if (SHARED_NAME.test(what)) await scene.ask('DeleteGroups', { groupsNames: [''] });
      await prepare?.(scene);
      const message = change(completed(fields, request(scene)), scene) as Message;
      const text = answerText(
        scene,
        { ...base, version },
        await scene.askAsGuest(api, message, version),
      );
      return effect === undefined ? text : `${text} → ${await effect(scene)}`;
    },
  };
}

/** Asks in the newest version, and returns the answer as text. */
export const asked = async (
  scene: Scene,
  api: string,
  message: Message,
  view: View = {},
): Promise<string> => answerText(scene, { api, ...view }, await scene.ask(api, message));

/** For lists of everything in the cluster. */
export function isOwn(item: Message, { name, topic }: Scene): boolean {
  const key =
    item['name'] ??
    item['topic'] ??
    item['groupId'] ??
    item['transactionalId'] ??
    item['resourceName'];
  return typeof key !== 'string' || key === topic || key.startsWith(name);
}
