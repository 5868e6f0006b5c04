import { expect, onTestFinished, test } from 'vitest';
import { barriersIn, launchBrowser, openPage, press, see } from './browser.ts';
import { startSite } from './site.ts';

test('a job is found by its name, followed, and cancelled', async () => {
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const site = await startSite();
  onTestFinished(() => site.stop());
  const { relevo } = site;
  await relevo.admin.createTopic({ topic: 'trials', partitions: 1 });
  const name = { topic: 'trials', jobId: '<b>anna</b> & co' };
  await relevo.producer().send(name);
  for await (const job of relevo.queue({ group: 'mailer', topics: ['trials'] })) {
    await job.reject('no address');
    break;
  }

  const { page, errors } = await openPage(browser, { baseURL: site.url() });
  await page.goto('/queues/mailer');
  await page.getByLabel('Name (jobId)').fill(name.jobId);
  await press(page, 'Find');
  await see(page, 'no address');
  expect(await barriersIn(page)).toEqual([]);
  await page.getByRole('button', { name: 'Retry' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
  await page.getByRole('row', { name: /trials-0 at 1 .*waiting/ }).waitFor();
  await press(page, 'Cancel');
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel the job' }).click();
  await see(page, 'It is cancelled, and will not run.');
  expect(await relevo.producer().send(name)).toMatchObject({ isRepeat: false });
  expect(errors).toEqual([]);

  await page.goto('/queues/mailer?name=ben');
  await see(page, 'No job has this name');
});
