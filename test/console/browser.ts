/** Headless Chromium, and what must hold on every page. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import axe from 'axe-core';
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core';
import { until } from '../lib/wait.ts';

const PROGRAMS = ['chromium', 'chromium-browser', 'google-chrome'];

export function launchBrowser(): Promise<Browser> {
  const { CHROMIUM, PATH = '' } = process.env;
  const executablePath =
    CHROMIUM ??
    PATH.split(delimiter)
      .flatMap((folder) => PROGRAMS.map((name) => join(folder, name)))
      .find(existsSync);
  if (executablePath === undefined)
    throw new Error("the console's tests need Chromium: install it, or set CHROMIUM to its path");
  return chromium.launch({
    executablePath,
    args: [
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-gpu',
      '--disable-quic',
    ],
  });
}

/** `errors` gets what the browser's console shows as one: exceptions, failed requests and violations of the policy. */
export async function openPage(browser: Browser, options: BrowserContextOptions) {
  // The certificates of secure test clusters come from an authority of their own.
  const page = await browser.newPage({ ignoreHTTPSErrors: true, ...options });
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(String(error.stack)));
  page.on('console', (message) => {
    if (message.type() === 'error') errors.push(`${message.text()} ${message.location().url}`);
  });
  return { page, errors };
}

export const press = (page: Page, name: string) =>
  page.getByRole('button', { name, exact: true }).last().click();
export const visit = (page: Page, name: string) =>
  page.getByRole('link', { name, exact: true }).first().click();
export const see = (page: Page, text: string | RegExp) =>
  page.getByText(text).filter({ visible: true }).first().waitFor();

/** Fills in fields by their labels, and presses a button. */
export async function submit(page: Page, fields: Record<string, string>, button: string) {
  for (const [label, value] of Object.entries(fields))
    await page.getByLabel(label, { exact: true }).last().fill(value);
  await press(page, button);
}

export const confirm = (page: Page, name: string, button: string) =>
  submit(page, { [`Type "${name}" to confirm`]: name }, button);

export async function logIn(
  page: Page,
  { username, password }: { username: string; password: string },
) {
  await submit(page, { User: username, Password: password }, 'Log in');
  await see(page, 'Via broker');
}

export const untilLoaded = (page: Page) =>
  until(`${page.url()} to load`, () =>
    page.evaluate<boolean>(`document.querySelector('main:not(:has([aria-busy=true]))') !== null`),
  );

/** The serious and critical findings of axe-core. */
export async function barriersIn(page: Page): Promise<string[]> {
  await untilLoaded(page);
  if (await page.evaluate('window.axe === undefined')) await page.evaluate(axe.source);
  const violations = await page.evaluate<axe.Result[]>(
    `axe.run({ resultTypes: ['violations'], preload: false }).then((all) => all.violations)`,
  );
  return violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .map(({ id, nodes: [node] }) => `${page.url()} ${id}: ${node?.html} ${node?.failureSummary}`);
}
