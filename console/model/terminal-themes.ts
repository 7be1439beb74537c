/** Colour themes for the web terminal. */

/** A terminal theme. It does not change the 16 ANSI colours. */
export interface TerminalTheme {
  readonly label: string;
  readonly background: string;
  readonly foreground: string;
  readonly cursor: string;
  readonly selectionBackground: string;
}

export const terminalThemes = {
  dark: {
    label: 'Dark',
    background: '#0d1117',
    foreground: '#c9d1d9',
    cursor: '#58a6ff',
    selectionBackground: '#1f3a5f',
  },
  light: {
    label: 'Light',
    background: '#ffffff',
    foreground: '#1f2328',
    cursor: '#0969da',
    selectionBackground: '#d6e8fb',
  },
  matrix: {
    label: 'Matrix',
    background: '#000000',
    foreground: '#33ff66',
    cursor: '#99ffb3',
    selectionBackground: '#0b5e20',
  },
  amber: {
    label: 'Amber',
    background: '#140b00',
    foreground: '#ffb000',
    cursor: '#ffd27a',
    selectionBackground: '#5c3d00',
  },
  blue: {
    label: 'Blue',
    background: '#001a33',
    foreground: '#cfe8ff',
    cursor: '#ffffff',
    selectionBackground: '#0b4a85',
  },
} as const satisfies Readonly<Record<string, TerminalTheme>>;

export type ThemeName = keyof typeof terminalThemes;

export function isThemeName(name: string | null): name is ThemeName {
  return name !== null && Object.hasOwn(terminalThemes, name);
}
