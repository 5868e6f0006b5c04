import { onTestFinished } from 'vitest';

/** Keeps 80 MB in the heap until the test ends. */
export function holdLargeHeap(): void {
  const kept = Array.from({ length: 10 }, () => Array.from({ length: 1e6 }, () => 0.5));
  onTestFinished(() => void kept.splice(0));
}
