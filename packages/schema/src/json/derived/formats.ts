/** Recognizes the regexes that zod, Valibot and ArkType generate for string formats such as email or UUID. */
import type { SchemaWorkBudget } from '../budget.ts';
import type { JsonSchemaNode } from '../node.ts';
import { jsonSchemaNotesOf } from './notes.ts';

/**
 * The hashes of the regexes that zod 4.2 to 4.6, Valibot 1.2 and 1.6, and ArkType 2.1 and 3.0
 * generate for each string format. They identify the format in old schemas. New schemas name it in
 * a `relevo:format` annotation, so later library versions need no entry here.
 */
const DIGESTS = Object.entries({
  'z.email': '1ybx6yr1xtv66 3ccb7e89j3eg3',
  'z.uuid': 'xr0ltp1pt90k pinxzezpa6sh 26fsdcqmcbno4 39ef8m36qjt52 zda9k0q5w6q3',
  'z.hostname': '1rpodvpvm89ap',
  'z.emoji': '39ga1eyvjmrz0 3e8j3oh84u50b 2f9uyw0om72ex',
  'z.nanoid': '1vkc3tcp1ffus',
  'z.cuid': '3mptb60ziw2ov 35m75solugni1',
  'z.cuid2': '3bnaeg3vrs7oc',
  'z.ulid': '16z8krkng9hnd 1vl70hiy9d8mw',
  'z.xid': '12zej7iravzqz',
  'z.ksuid': '2kclkwqoq2o7e',
  'z.ipv4': '35r61zu4cgmzg',
  'z.ipv6': '20zxsopqhhi5q',
  'z.mac': '2xmvswdt1zzvt',
  'z.cidrv4': '1ylj9eiauvg2n',
  'z.cidrv6': '346z353meh6xo 3oy4p4veba18g',
  'z.base64': '3167nph29szuy',
  'z.base64url': '1zwiv17diyrc5 13b1k8yvfjhfd',
  'z.e164': '1yajyjxgoms3r 2k6fo87j9cav4',
  'z.date': 'wjsihdc2m324',
  'z.duration': 'ibwcajh8nmzv',
  'v.bic': '36exgmtzxh1yg',
  'v.cuid2': '18qy8r9wlwc5j',
  'v.decimal': '1jvo7i088xg1m',
  'v.digits': '2y6pfv05tlj06',
  'v.emoji': '36fctfi9qgpnx',
  'v.hexadecimal': '8n4qsyl1acot 22jawjjzgmxdh',
  'v.hex_color': '9evuw0mex72j',
  'v.nanoid': 'xp7iffrl39ca',
  'v.octal': 'y70wea24c15c aw0kd1u7nbbh',
  'v.ulid': '2bsihlec8eikv 2mnva18n9nzfe',
  'string.email': '36h35vt29aqlm 20jzmctwz33cl',
  'string.uuid': 'n4ks87xdd9zs neyxehe1i5xt',
  'string.uuid.v1': 'lwudkfwrn8rf 3pxynuc9kj26c',
  'string.uuid.v4': 'vsri0dfrotto 2gyugymwvysul',
  'string.uuid.v5': '16t18cj07do5z 3koo3k99glgu0',
  'string.uuid.v7': '34515paqw42jd 1yqioufydx876',
  'string.date.iso': 'aamf5dnx4426 3l55g4ml5eem8',
  'string.ip.v4': '172benf1rgfwz ycm4a2264nvd',
  'string.ip.v6': '2yhpx0xl9t6gm 3qyhomj93zu87',
  'string.numeric': '1qq2rshzhtrbx 30br5l3eyfxig',
  'string.integer': '2yob2z5s8bue 2mdhdmpeb6wv6',
  'string.creditCard': '1drin8svwx8ft 152xg47jm6qbe',
});
/** Matches the start of the regex that zod generates for `datetime`. The rest varies with the user's options. */
const DATETIME = /^\^\(\?:\(\?:\\d\\d\[2468\]\[048\]\|[^T]{150,250}T\(\?:\(\?:\[01\]/;
const TIME = '^(?:[01]\\d|2[0-3]):[0-5]\\d(?::[0-5]\\d(?:\\.\\d+)?)?$';

export function stringFormatsOfSchemaPattern(
  { raw, pattern }: JsonSchemaNode,
  budget: SchemaWorkBudget,
): string[] {
  if (pattern === undefined) return [];
  const { source } = pattern;
  budget.spend(50 + 3 * source.length);
  const digest = fnv1a64Digest(source);
  return [
    ...jsonSchemaNotesOf(raw, 'format').slice(0, 1),
    ...DIGESTS.filter(([, digests]) => digests.includes(digest)).map(([format]) => format),
    ...(DATETIME.test(source) ? ['z.datetime'] : source === TIME ? ['z.time'] : []),
  ];
}

/** FNV-1a with 64 bits, over UTF-16 units. */
export function fnv1a64Digest(text: string): string {
  let hash = 0xcbf29ce484222325n;
  for (let at = 0; at < text.length; at++)
    hash = BigInt.asUintN(64, (hash ^ BigInt(text.charCodeAt(at))) * 0x100000001b3n);
  return hash.toString(36);
}
