import { ObservableValue } from './observable-value.ts';

const STORAGE_KEY = 'relevo.theme';
const prefersDark = matchMedia('(prefers-color-scheme: dark)');

export const theme = new ObservableValue('light');

/** The theme is that of the system until the user chooses one. */
export function startTheme(): void {
  prefersDark.addEventListener('change', apply);
  apply();
}

export function toggleTheme(): void {
  localStorage.setItem(STORAGE_KEY, theme.value === 'dark' ? 'light' : 'dark');
  apply();
}

/** A color of styles/base.css, for drawing on a canvas. */
export const themeColorOf = (name: string): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);

function apply(): void {
  const name = localStorage.getItem(STORAGE_KEY) ?? (prefersDark.matches ? 'dark' : 'light');
  document.documentElement.dataset['theme'] = name;
  theme.set(name);
}
