/** A wrapper around xterm.js that works under the console's content security policy. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import { type ThemeName, terminalThemes } from '../model/terminal-themes.ts';
import '@xterm/xterm/css/xterm.css';

const scrollbackLines = 5000;
/** Duration of each phase of the cursor blink. */
const blinkMs = 500;

/** A terminal emulator in the page. */
export class Screen {
  readonly #terminal: Terminal;
  readonly #fit = new FitAddon();
  readonly #resizeObserver = new ResizeObserver(() => this.#fit.fit());
  readonly #stopStyles = writeStylesAsObjects();
  #blinkTimer: ReturnType<typeof setInterval> | undefined;

  /** @param label Accessible name for screen readers. */
  constructor(container: HTMLElement, theme: ThemeName, label: string) {
    this.#terminal = new Terminal({
      fontFamily: getComputedStyle(container).getPropertyValue('--mono'),
      fontSize: 13,
      cursorBlink: !matchMedia('(prefers-reduced-motion: reduce)').matches,
      scrollback: scrollbackLines,
      screenReaderMode: true,
      theme: terminalThemes[theme],
      // Enforce a minimum contrast, because programs choose colours for dark backgrounds, and some
      // are unreadable on light ones.
      minimumContrastRatio: 4.5,
      // Disable hyperlinks, because a program can print one whose text hides its real target.
      linkHandler: { activate: () => {} },
    });
    this.#terminal.loadAddon(this.#fit);
    this.#terminal.open(container);
    this.#terminal.textarea?.setAttribute('aria-label', label);
    this.#fitInto(container);
    this.#terminal.onCursorMove(() => this.#blink());
    this.#blink();
  }

  /**
   * Shows the cursor and restarts its blinking. The CSS animation of xterm.js makes browsers
   * repaint 60 times per second, so the style sheet pauses it and a timer toggles its phase
   * instead.
   */
  #blink(): void {
    if (this.#terminal.options.cursorBlink !== true) return;
    const container = this.#terminal.element;
    container?.classList.remove('is-cursor-off');
    clearInterval(this.#blinkTimer);
    this.#blinkTimer = setInterval(() => container?.classList.toggle('is-cursor-off'), blinkMs);
  }

  /** Moves the terminal, with its contents, into another element. */
  showIn(container: HTMLElement): void {
    if (this.#terminal.element !== undefined) container.append(this.#terminal.element);
    this.#resizeObserver.disconnect();
    this.#fitInto(container);
  }

  #fitInto(container: HTMLElement): void {
    this.#fit.fit();
    this.#resizeObserver.observe(container);
  }

  get columns(): number {
    return this.#terminal.cols;
  }

  get rows(): number {
    return this.#terminal.rows;
  }

  /** Writes to the terminal and resolves once the data has been processed. */
  write(data: string | Uint8Array): Promise<void> {
    return new Promise((resolve) => this.#terminal.write(data, resolve));
  }

  onInput(listener: (input: string) => void): void {
    this.#terminal.onData(listener);
    this.#terminal.onBinary(listener);
  }

  onResize(listener: () => void): void {
    this.#terminal.onResize(listener);
  }

  /**
   * Makes Ctrl-V paste, and makes Ctrl-C copy if there is a selection. Otherwise Ctrl-C is sent as
   * input.
   */
  copyAndPasteWithCtrl(): void {
    this.#terminal.attachCustomKeyEventHandler((event) => {
      const key = event.ctrlKey && !event.altKey ? event.key.toLowerCase() : '';
      // Returning false leaves the key to the browser, which pastes.
      if (key === 'v') return false;
      if (event.type !== 'keydown' || key !== 'c' || !this.#terminal.hasSelection()) return true;
      void navigator.clipboard.writeText(this.#terminal.getSelection());
      this.#terminal.clearSelection();
      return false;
    });
  }

  /**
   * Resets state that a program may have left behind: colours, modes, alternate screen, hidden
   * cursor.
   */
  async recover(): Promise<void> {
    await this.write('\x1b[?47l\x1b[!p\x1b[0m\x1b[?25h\x1b[?2004l\x1b[?1000;1002;1003;1006l');
  }

  useTheme(theme: ThemeName): void {
    this.#terminal.options.theme = terminalThemes[theme];
  }

  focus(): void {
    this.#terminal.focus();
  }

  dispose(): void {
    clearInterval(this.#blinkTimer);
    this.#resizeObserver.disconnect();
    this.#terminal.dispose();
    this.#stopStyles();
  }
}

/** Number of open terminals. */
let openScreens = 0;

/**
 * xterm.js injects style elements and style attributes, which the content security policy blocks.
 * This function patches `document.createElement` to apply them through the CSSOM instead. The
 * policy allows that, because injected markup cannot reach the CSSOM. Returns a function that
 * removes the patch.
 */
function writeStylesAsObjects(): () => void {
  openScreens += 1;
  Object.defineProperty(document, 'createElement', { value: createElement, configurable: true });
  return () => {
    openScreens -= 1;
    // Deleting the override exposes the prototype's method again.
    if (openScreens === 0) Reflect.deleteProperty(document, 'createElement');
  };
}

function createElement(tag: string): HTMLElement {
  if (tag === 'style') return sheetElement();
  const element = plainElement(tag);
  element.setAttribute = (name: string, value: string) => {
    if (name === 'style') element.style.cssText = value;
    else Element.prototype.setAttribute.call(element, name, value);
  };
  return element;
}

function plainElement(tag: string): HTMLElement {
  // oxlint-disable-next-line typescript/no-deprecated -- only another overload is deprecated
  return Document.prototype.createElement.call(document, tag);
}

/**
 * A stand-in for a `style` element. Its text becomes an adopted style sheet until it is removed.
 */
function sheetElement(): HTMLElement {
  const sheet = new CSSStyleSheet();
  const element = plainElement('template');
  Object.defineProperty(element, 'textContent', {
    set(text: string) {
      sheet.replaceSync(text);
    },
  });
  element.remove = () => {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((other) => other !== sheet);
    Element.prototype.remove.call(element);
  };
  document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
  return element;
}
