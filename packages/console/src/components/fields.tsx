/** Forms keep their values in the DOM, and are read when they are submitted. */
import type { VNode } from 'preact';
import { useId, useState } from 'preact/hooks';
import { asError } from '../api/call.ts';
import { LOCAL_TIME_ZONE_NAME } from '../lib/format.ts';
import { setUrlParams, useUrlQueryParams } from '../lib/router.ts';

/** Reads a field by its name. A missing one is empty. */
export type FormFields = (name: string) => string;

interface FieldProps {
  readonly label: string;
  readonly name: string;
  readonly hint?: string | undefined;
  readonly type?: 'text' | 'number' | 'password' | 'datetime-local';
  /** Turns the field into a text area with this many rows. */
  readonly rows?: number;
  readonly defaultValue?: string;
  readonly placeholder?: string;
  readonly required?: boolean;
  readonly min?: number;
  readonly max?: number;
  readonly pattern?: string;
  readonly autocomplete?: string;
}

export function Field({ label, hint, rows, ...rest }: FieldProps): VNode {
  const id = useId();
  const attributes: object = {
    id,
    autocomplete: 'off',
    spellcheck: false,
    'aria-describedby': hint && `${id}-hint`,
    ...rest,
  };
  return (
    <div class="field">
      <label for={id}>
        {rest.type === 'datetime-local' ? `${label} (${LOCAL_TIME_ZONE_NAME})` : label}
      </label>
      {rows === undefined ? <input {...attributes} /> : <textarea rows={rows} {...attributes} />}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

interface SelectProps {
  readonly label: string;
  readonly name: string;
  readonly options: readonly (string | readonly [value: string, label: string])[];
  readonly value?: string;
  readonly onChange?: (value: string) => void;
}

export function Select({ label, name, options, value, onChange }: SelectProps): VNode {
  const id = useId();
  const pairs = options.map((option) => (typeof option === 'string' ? [option, option] : option));
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select
        id={id}
        name={name}
        value={value}
        onInput={(event) => onChange?.(event.currentTarget.value)}
      >
        {pairs.map(([choice, text]) => (
          <option value={choice}>{text}</option>
        ))}
      </select>
    </div>
  );
}

export function Checkbox({
  label,
  ...rest
}: {
  label: string;
  name: string;
  defaultChecked?: boolean;
}): VNode {
  return (
    <label class="check">
      <input type="checkbox" {...rest} />
      {label}
    </label>
  );
}

export function UrlParamToggle({ label, param }: { label: string; param: string }): VNode {
  const isOn = useUrlQueryParams()(param) !== '';
  return (
    <label class="check">
      <input
        type="checkbox"
        checked={isOn}
        onChange={() => setUrlParams({ [param]: isOn ? '' : 'on' })}
      />
      {label}
    </label>
  );
}

/** A search box that is bound to the URL parameter `q`. Pressing `/` focuses it. */
export function SearchFilter({ label }: { label: string }): VNode {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      aria-keyshortcuts="/"
      value={useUrlQueryParams()('q')}
      onInput={(event) => setUrlParams({ q: event.currentTarget.value, page: '' })}
    />
  );
}

interface Submission {
  readonly onSubmit: (event: Event & { currentTarget: HTMLFormElement }) => void;
  readonly isBusy: boolean;
  readonly error?: string;
}

export function useSubmit(action: (fields: FormFields) => Promise<void> | void): Submission {
  const [state, setState] = useState<Omit<Submission, 'onSubmit'>>({ isBusy: false });
  const run = async (form: HTMLFormElement): Promise<void> => {
    setState({ isBusy: true });
    try {
      await action(formFieldsOf(form));
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error: asError(error).message });
    }
  };
  return {
    ...state,
    onSubmit(event) {
      event.preventDefault();
      if (!state.isBusy) void run(event.currentTarget);
    },
  };
}

export function formFieldsOf(form: HTMLFormElement): FormFields {
  const data = new FormData(form);
  return (name) => {
    const value = data.get(name);
    return typeof value === 'string' ? value : '';
  };
}

export const optionalNumber = (text: string): number | undefined =>
  text === '' ? undefined : Number(text);

/** The input pattern for a list of numbers, such as "1, 2 3". Separators alone would pass for "all". */
export const NUMBERS_PATTERN = '[, ]*[0-9][0-9, ]*';
export const parseNumbers = (text: string): number[] => (text.match(/\d+/g) ?? []).map(Number);

/** Parses lines of the form `name=value`. Blank lines are skipped. */
export const parseNameValuePairs = (text: string): [string, string][] =>
  text
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => {
      const at = line.indexOf('=');
      if (at < 1) throw new Error(`Write "${line}" as name=value.`);
      return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
    });
