/** This version also opens the data directories of the versions between the releases. */
import { test } from 'vitest';
import {
  MAIN_RECORDINGS,
  OPENING_MS_MAX,
  RECORDINGS,
  openRecording,
} from '../../upgrade/open-recording.ts';

test.each(RECORDINGS.filter((name) => !MAIN_RECORDINGS.includes(name)))(
  '%s',
  openRecording,
  OPENING_MS_MAX,
);
