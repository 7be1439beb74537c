/** User preferences in localStorage. The console also works if storage is unavailable. */

export function readPreference(name: string): string | null {
  try {
    return localStorage.getItem(`muster.${name}`);
  } catch {
    return null;
  }
}

/** Stores a preference. An empty string removes it. */
export function savePreference(name: string, value: string): void {
  try {
    if (value === '') localStorage.removeItem(`muster.${name}`);
    else localStorage.setItem(`muster.${name}`, value);
  } catch {
    // Storage is full or disabled, so the preference lasts only until the page is closed.
  }
}
