import { once } from 'node:events';

export const copying = () => ({
  async *read(_, signal) {
    yield { records: [], position: 'public.products', progress: { done: 1200, total: 5000 } };
    if (!signal.aborted) await once(signal, 'abort');
  },
});

export const failing = () => ({
  convert: ({ value }) => value,
  open: () => ({ write: () => Promise.reject(new Error('the archive answers <b>503</b>')) }),
});

export const discarding = () => ({
  convert: ({ value }) => value,
  open: () => ({ write: () => Promise.resolve() }),
});
