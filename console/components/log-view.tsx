/** A log viewer with ANSI colours, search and auto-scroll. */

import { type Signal, useSignal } from '@preact/signals';
import { ArrowDown, ArrowUp, Pause, TriangleAlert } from 'lucide-preact';
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { readPreference, savePreference } from '../api/preferences.ts';
import type { Style } from '../model/ansi.ts';
import { countHits, type LogLine, markHits } from '../model/log-lines.ts';

/**
 * The log is rendered in blocks of this many lines. Blocks are cached, and the browser skips layout
 * for those that are off screen.
 */
const blockLines = 100;
/** Within this distance of the bottom, the view counts as scrolled to the end. */
const endPx = 24;

/** Returns a function that renders the component again, at most once per animation frame. */
export function useRedraw(): () => void {
  const [, setDrawnMs] = useState(0);
  const frame = useRef(0);
  useEffect(() => () => cancelAnimationFrame(frame.current), []);
  return () => {
    frame.current ||= requestAnimationFrame((nowMs) => {
      frame.current = 0;
      setDrawnMs(nowMs);
    });
  };
}

/** Shows log lines and follows new output until the user scrolls up. */
export function LogView({
  lines,
  dropped,
  children,
}: {
  readonly lines: readonly LogLine[];
  /** Number of earlier lines that were discarded. */
  readonly dropped: number;
  /** Extra toolbar controls. */
  readonly children: ComponentChildren;
}) {
  const [search, setSearch] = useState('');
  const [isWrapped, setWrapped] = useState(readPreference('log.wrap') === 'yes');
  const toggleWrap = () => {
    setWrapped(!isWrapped);
    savePreference('log.wrap', isWrapped ? '' : 'yes');
  };
  const container = useRef<HTMLDivElement>(null);
  const isFollowing = useSignal(true);
  const hit = useSignal(0);
  const cache = useRef(new Map<number, CachedBlock>());

  const scrollToEnd = () => container.current?.scrollTo({ top: container.current.scrollHeight });
  useLayoutEffect(() => {
    if (isFollowing.value) scrollToEnd();
  }, [lines, isWrapped]);
  useEffect(() => {
    hit.value = 0;
  }, [search]);

  const hits = countHits(lines, search);
  const goToHit = (step: number) => {
    if (hits === 0) return;
    hit.value = ((hit.value - 1 + step + hits) % hits) + 1;
    isFollowing.value = false;
    container.current?.querySelectorAll('mark')[hit.value - 1]?.scrollIntoView({ block: 'center' });
  };
  return (
    <>
      <div class="log-bar">
        <input
          type="search"
          placeholder="Search"
          aria-label="Search logs"
          value={search}
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
        <button type="button" aria-pressed={isWrapped} onClick={toggleWrap}>
          Wrap
        </button>
        {children}
        {search === '' ? null : <Hits hits={hits} at={hit.value} onStep={goToHit} />}
        {dropped === 0 ? null : (
          <span class="warning">
            <TriangleAlert aria-hidden="true" /> Download the log to see earlier lines
          </span>
        )}
        <Follow isOn={isFollowing} scrollToEnd={scrollToEnd} />
      </div>
      <div
        class={isWrapped ? 'lines wrapped' : 'lines'}
        ref={container}
        role="log"
        aria-label="Output"
        // Makes the log scrollable with the keyboard.
        tabIndex={0}
        onScroll={({ currentTarget: { scrollHeight, scrollTop, clientHeight } }) => {
          isFollowing.value = scrollHeight - scrollTop - clientHeight < endPx;
        }}
      >
        {lines.length === 0 ? <p class="muted">No output has arrived.</p> : null}
        {blocks(lines, search, cache.current)}
      </div>
    </>
  );
}

function Follow({
  isOn,
  scrollToEnd,
}: {
  readonly isOn: Signal<boolean>;
  readonly scrollToEnd: () => void;
}) {
  return (
    <button
      type="button"
      class="follow"
      aria-pressed={isOn.value}
      onClick={() => {
        isOn.value = !isOn.value;
        if (isOn.value) scrollToEnd();
      }}
    >
      {isOn.value ? null : <Pause aria-hidden="true" />} {isOn.value ? 'Following' : 'Paused'}
    </button>
  );
}

function Hits({
  hits,
  at,
  onStep,
}: {
  readonly hits: number;
  readonly at: number;
  readonly onStep: (step: number) => void;
}) {
  return (
    <>
      <span role="status">{hits === 0 ? 'No matches' : `${at} of ${hits} matches`}</span>
      <button type="button" disabled={hits === 0} onClick={() => onStep(-1)}>
        <ArrowUp aria-hidden="true" /> <span class="visually-hidden">Previous match</span>
      </button>
      <button type="button" disabled={hits === 0} onClick={() => onStep(1)}>
        <ArrowDown aria-hidden="true" /> <span class="visually-hidden">Next match</span>
      </button>
    </>
  );
}

interface CachedBlock {
  readonly lines: readonly LogLine[];
  readonly search: string;
  readonly block: VNode;
}

/** Splits lines into blocks. Unchanged blocks reuse their cached VNode, so Preact skips them. */
function blocks(
  lines: readonly LogLine[],
  search: string,
  cache: Map<number, CachedBlock>,
): readonly VNode[] {
  const firstNumber = lines[0]?.number ?? 0;
  const shown: VNode[] = [];
  for (let at = 0; at < lines.length;) {
    const start = firstNumber + at - ((firstNumber + at) % blockLines);
    const end = Math.min(lines.length, start + blockLines - firstNumber);
    const slice = lines.slice(at, end);
    const cached = cache.get(start);
    const isCached =
      cached?.search === search &&
      cached.lines.length === slice.length &&
      cached.lines.every((line, index) => line === slice[index]);
    const block = isCached ? cached.block : <Block key={start} lines={slice} search={search} />;
    cache.set(start, { lines: slice, search, block });
    shown.push(block);
    at = end;
  }
  for (const start of cache.keys()) if (start + blockLines <= firstNumber) cache.delete(start);
  return shown;
}

function Block({ lines, search }: { readonly lines: readonly LogLine[]; readonly search: string }) {
  return (
    <div class="block">
      {lines.map((line) => (
        <div key={line.number} class={`line ${line.stream}`}>
          {markHits(line, search).map(({ text, style, isHit }, at) => {
            const { classes, colors } = toCss(style);
            const content = isHit ? <mark>{text}</mark> : text;
            return (
              <span key={at} class={classes} style={colors}>
                {content}
              </span>
            );
          })}
          {line.text === '' ? '\u00a0' : null}
        </div>
      ))}
    </div>
  );
}

function toCss({ color, background, ...style }: Style): {
  readonly classes: string;
  readonly colors: Readonly<Record<string, string>>;
} {
  const classes = [
    typeof color === 'number' ? `fg${color}` : '',
    typeof background === 'number' ? `bg${background}` : '',
    style.isBold ? 'bold' : '',
    style.isDim ? 'dim' : '',
    style.isItalic ? 'italic' : '',
    style.isUnderlined ? 'underlined' : '',
  ];
  return {
    classes: classes.filter(Boolean).join(' '),
    colors: {
      ...(typeof color === 'string' && { color }),
      ...(typeof background === 'string' && { background }),
    },
  };
}
