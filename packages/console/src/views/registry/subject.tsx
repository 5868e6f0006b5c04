import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import { useQuery } from '../../api/use-query.ts';
import { optionalNumber, Select } from '../../components/fields.tsx';
import { Page, Stats } from '../../components/layout.tsx';
import { WhenLoaded, Notice } from '../../components/states.tsx';
import { lineDiff } from '../../lib/line-diff.ts';
import { schemaPageUrlPath, setUrlParams, useUrlQueryParams } from '../../lib/router.ts';
import { indentJson } from '../../lib/values.ts';
import { RegisterSchema } from './register.tsx';

type Described = HttpRouteOutput<'describeSubject'>;
type Schema = Described['schema'];

const TAGS = { ' ': 'span', '+': 'ins', '-': 'del' } as const;

export function SchemaSubjectPage({ name }: { name: string }): VNode {
  const version = optionalNumber(useUrlQueryParams()('version'));
  return (
    <Page title={name} above={[['Schemas', '/registry']]}>
      <WhenLoaded query={useQuery('describeSubject', { subject: name, version }, 0)}>
        {(subject) => <Version {...subject} />}
      </WhenLoaded>
    </Page>
  );
}

function Version({ subject, versions, schema, compatibility, mode }: Described): VNode {
  const previous = versions.findLast(({ version }) => version < schema.version) ?? schema;
  const base = optionalNumber(useUrlQueryParams()('base')) ?? previous.version;
  const options = versions.map(
    ({ version, deleted }) => [`${version}`, `${version}${deleted ? ' (deleted)' : ''}`] as const,
  );
  return (
    <>
      <Stats
        of={{
          Format: schema.type,
          'Schema id': schema.id,
          Compatibility: compatibility,
          Mode: mode,
        }}
      />
      {schema.unchecked && (
        <Notice tone="warning">This imported schema is unchecked: {schema.unchecked}</Notice>
      )}
      <div class="toolbar">
        <Select
          label="Version"
          name="version"
          value={`${schema.version}`}
          options={options}
          onChange={(version) => setUrlParams({ version, base: '' }, true)}
        />
        <Select
          label="Compared with"
          name="base"
          value={`${base}`}
          options={options.map(([one, label]) => [
            one,
            Number(one) === schema.version ? 'Nothing' : label,
          ])}
          onChange={(chosen) => setUrlParams({ base: chosen })}
        />
        <div class="actions">
          {schema.references.map((one) => (
            <a href={schemaPageUrlPath(one)}>Uses {one.name}</a>
          ))}
          <RegisterSchema {...schema} subject={subject} text={textOf(schema)} />
        </div>
      </div>
      <WhenLoaded query={useQuery('describeSubject', { subject, version: base }, 0)}>
        {(old) => <Differences before={old.schema} after={schema} />}
      </WhenLoaded>
    </>
  );
}

function Differences({ before, after }: Record<'before' | 'after', Schema>): VNode {
  const lines = useMemo(() => lineDiff(linesOf(before), linesOf(after)), [before, after]);
  return (
    <pre class="diff">
      {lines.map(([mark, text]) => {
        const Tag = TAGS[mark];
        return <Tag data-mark={mark}>{text}</Tag>;
      })}
    </pre>
  );
}

/** Returns the lines to compare between schema versions: the schema's text, references, metadata and rules. */
function linesOf(schema: Schema): string[] {
  const { references, metadata, ruleSet } = schema;
  return [
    textOf(schema),
    ...references.map((one) => `reference ${one.name}: ${one.subject}, version ${one.version}`),
    metadata && `metadata: ${indented(metadata)}`,
    ruleSet && `ruleSet: ${indented(ruleSet)}`,
  ].flatMap((part) => (part === '' ? [] : part.split('\n')));
}

const textOf = ({ type, text }: Schema): string =>
  type === 'PROTOBUF' ? text.trimEnd() : indented(text);

const indented = (json: string): string =>
  indentJson(json)
    .map((token) => token.text)
    .join('');
