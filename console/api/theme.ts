/** Switching between the light and the dark theme. */
import { signal } from '@preact/signals';
import { readPreference, savePreference } from './preferences.ts';

const setting = 'theme';
const light = window.matchMedia('(prefers-color-scheme: light)');

/** Whether the light theme is active. It follows the OS unless the user has picked a theme. */
export const isLight = signal(light.matches);

/** Applies the saved theme, or the OS theme if none is saved. */
export function applyTheme(): void {
  const savedTheme = readPreference(setting);
  isLight.value = savedTheme === null ? light.matches : savedTheme === 'light';
  if (savedTheme === null) delete document.documentElement.dataset['theme'];
  else document.documentElement.dataset['theme'] = savedTheme;
}

/**
 * Toggles the theme. A choice that matches the OS theme clears the preference, so that the console
 * follows the OS again, whose theme may change with the time of day.
 */
export function toggleTheme(): void {
  const isNowLight = !isLight.value;
  savePreference(setting, isNowLight === light.matches ? '' : isNowLight ? 'light' : 'dark');
  applyTheme();
}

light.addEventListener('change', applyTheme);
