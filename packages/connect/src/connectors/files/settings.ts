/** The settings of the file source. */
import { hostname } from 'node:os';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { z } from 'zod';
import {
  durationSetting,
  booleanSetting,
  oneOrMoreSetting,
  sizeSetting,
  wholeNumberSetting,
} from '../../pipeline/settings.ts';

export interface FileSourceSettings {
  readonly paths: readonly string[];
  readonly exclude: readonly RegExp[];
  readonly host: string;
  readonly follow: boolean;
  readonly format: 'lines' | 'jsonl' | 'csv';
  readonly encoding?: string | undefined;
  readonly skipLines: number;
  readonly entryStart?: RegExp | undefined;
  readonly keepCarriageReturn?: boolean | undefined;
  readonly delimiter?: string | undefined;
  readonly columns?: readonly string[] | undefined;
  readonly flushAfter: number;
  readonly lineEndTimeout?: number | undefined;
  /** The defaults of `lineEndTimeout` in ms: for a file that was written in one go, and for one that has grown. */
  readonly lineEndDefaults: { readonly saved: number; readonly appended: number };
  readonly maxEntrySize: number;
}

const ENCODING = /^(utf-8|utf-16[lb]e|windows-125[0-8]|iso-8859-([1-9]|15))$/;
const NEEDED_FORMATS = {
  entryStart: 'lines',
  keepCarriageReturn: 'lines',
  delimiter: 'csv',
  columns: 'csv',
};

const pattern = z.string().transform((text, context) => {
  try {
    return new RegExp(text);
  } catch {
    context.addIssue("use a regular expression, such as '^\\d{4}-'");
    return z.NEVER;
  }
});

const WILDCARDS: Readonly<Record<string, string>> = {
  '**/': '(.*/)?',
  '**': '.*',
  '*': '[^/]*',
  '?': '[^/]',
};

/** An `exclude` pattern. It matches the end of a path, so `*.gz` also applies outside the pipeline's folder. */
const pathEnd = z
  .string()
  .regex(/^(?!\.\.?\/)[^[{]+$/, 'use the end of a path, with *, ** and ?, such as "*.gz"')
  .transform((text) => {
    const source = text.replace(/\*\*\/?|\W/g, (part) => WILDCARDS[part] ?? `\\${part}`);
    return new RegExp(`(^|/)${source}$`);
  });

export const FILE_SOURCE_SETTINGS: z.ZodType<FileSourceSettings> = z
  .strictObject({
    paths: oneOrMoreSetting(z.string().min(1)),
    exclude: oneOrMoreSetting(pathEnd).default([]),
    host: z
      .string()
      .regex(/^[\w.-]{1,150}$/, 'use up to 150 letters, digits, ".", "_" and "-"')
      .prefault(hostname),
    follow: booleanSetting.default(true),
    format: z.enum(['lines', 'jsonl', 'csv']).default('lines'),
    encoding: z
      .string()
      .toLowerCase()
      .regex(ENCODING, 'use utf-8, utf-16le, utf-16be, windows-125N or iso-8859-N')
      .optional(),
    skipLines: wholeNumberSetting(0).default(0),
    entryStart: pattern.optional(),
    keepCarriageReturn: booleanSetting.optional(),
    delimiter: z
      .string()
      .regex(/^[^"\r\n\P{ASCII}]$/u, 'use one ASCII character, such as ";" or "\\t"')
      .optional(),
    columns: oneOrMoreSetting(z.string().min(1)).optional(),
    flushAfter: durationSetting.optional(),
    lineEndTimeout: durationSetting.optional(),
    maxEntrySize: sizeSetting
      .refine((bytes) => bytes >= 1024 && bytes <= BATCH_BYTES_MAX / 2, 'use 1KiB to 16MiB')
      .default(4 * 1024 * 1024),
  })
  .transform((settings, context) => {
    for (const [name, format] of Object.entries(NEEDED_FORMATS))
      if (name in settings && settings.format !== format)
        context.addIssue(`${name} needs "format: ${format}"`);
    // How long to wait for a last line's newline. A logger that buffers its output can stop in
    // mid-line for minutes, whereas a CSV file is usually written in one go.
    const { flushAfter, format } = settings;
    const appended = Math.max(flushAfter ?? 0, 300_000);
    const saved = format === 'csv' ? (flushAfter ?? 30_000) : appended;
    return { ...settings, flushAfter: flushAfter ?? 5_000, lineEndDefaults: { saved, appended } };
  });
