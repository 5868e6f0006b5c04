import { streams, testDriver } from '@relevo/streams';

export const drive = (build, options = {}, driverOptions: object = { seed: 1 }) =>
  testDriver(() => {
    const app = streams({ id: 'app', ...options });
    build(app);
    return app;
  }, driverOptions);
export const values = (driver, topic = 'out') => driver.read(topic).map(({ value }) => value);
export const numbers = (length: number, keys = 1) =>
  Array.from({ length }, (_, value) => ({ key: `k${value % keys}`, value, timestamp: value }));
