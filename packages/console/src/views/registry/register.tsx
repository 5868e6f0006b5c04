import type { HttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { callApi } from '../../api/call.ts';
import { Dialog, DialogButton } from '../../components/dialog.tsx';
import { Field, Select, type FormFields } from '../../components/fields.tsx';
import { Notice } from '../../components/states.tsx';
import { navigate, schemaPageUrlPath } from '../../lib/router.ts';

type Draft = Partial<HttpRouteOutput<'describeSubject'>['schema'] & { subject: string }>;
type Verdict = HttpRouteOutput<'checkSchema'> & { readonly isRenewed: boolean };

const FORMATS = ['AVRO', 'PROTOBUF', 'JSON'] as const;

/** Checks a schema, and then offers to register it. The fields start with `draft`. */
export function RegisterSchema(draft: Draft): VNode {
  return (
    <DialogButton label="Check or register" kind="primary" rights={[]}>
      <RegisterDialog {...draft} />
    </DialogButton>
  );
}

function RegisterDialog({ subject = '', text = '', references = [], ...draft }: Draft): VNode {
  const [format, setFormat] = useState(draft.type);
  const [shown, setShown] = useState<Verdict | undefined>(undefined);
  const type = FORMATS.find((one) => one === format) ?? 'AVRO';
  const passes = shown?.incompatibilities.length === 0;
  const run = async (fields: FormFields): Promise<string | undefined> => {
    const schema = {
      subject: fields('subject').trim(),
      type,
      text: fields('text'),
      references: parseReferences(fields('references')),
    };
    if (schema.subject === '') throw new Error('Name the subject, such as orders-value.');
    const verdict = await callApi('checkSchema', schema);
    if (
      !passes ||
      verdict.latestVersion !== shown.latestVersion ||
      verdict.compatibility !== shown.compatibility
    ) {
      setShown({ ...verdict, isRenewed: passes });
      return undefined;
    }
    const { version, id } = await callApi('registerSchema', schema);
    navigate(schemaPageUrlPath({ ...schema, version }));
    return `${schema.subject} has this schema as version ${version}, with the id ${id}.`;
  };
  return (
    <Dialog
      title="Check or register a schema"
      verb={passes ? 'Register' : 'Check'}
      run={run}
      isIndependent
      onEdit={() => setShown(undefined)}
    >
      <Field
        label="Subject"
        name="subject"
        defaultValue={subject}
        hint="TOPIC-value or TOPIC-key, for the records of a topic."
        required
      />
      <Select label="Format" name="type" value={type} onChange={setFormat} options={FORMATS} />
      <Field label="Schema" name="text" rows={8} defaultValue={text} required />
      <Field
        label="References"
        name="references"
        rows={1 + references.length}
        defaultValue={references.map((to) => `${to.name}=${to.subject}@${to.version}`).join('\n')}
        hint="The schemas that it uses, one on each line: NAME=SUBJECT@VERSION."
      />
      {shown && <Findings {...shown} />}
    </Dialog>
  );
}

function Findings({
  isRenewed,
  compatibility,
  latestVersion,
  incompatibilities,
  warnings,
}: Verdict): VNode {
  return (
    <div class="preview stack" tabIndex={-1}>
      {isRenewed && (
        <Notice tone="warning">
          Nothing was registered, because the subject has changed. This is a new check.
        </Notice>
      )}
      <p>
        <b>It {incompatibilities.length === 0 ? 'can' : 'cannot'} be registered.</b> The subject{' '}
        {latestVersion === undefined ? 'is new' : `is at version ${latestVersion}`}, and its
        compatibility is {compatibility}.
      </p>
      {incompatibilities.map((reason) => (
        <Notice tone="bad">{reason}</Notice>
      ))}
      {warnings.map((warning) => (
        <Notice tone="warning">{warning}</Notice>
      ))}
    </div>
  );
}

const parseReferences = (lines: string): HttpRouteInput<'checkSchema'>['references'] =>
  (lines.match(/\S(.*\S)?/g) ?? []).map((line) => {
    const [, name, subject, version] = /^(.+?)\s*=\s*(.+)@([1-9]\d{0,8})$/.exec(line) ?? [];
    if (name === undefined || subject === undefined)
      throw new Error(`Write the reference "${line}" as NAME=SUBJECT@VERSION.`);
    return { name, subject, version: Number(version) };
  });
