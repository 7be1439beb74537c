/** The containers of details: the panel, the property list and the card. */
import { X } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { closePanel } from '../api/keyboard.ts';

/** A detail panel next to a list. */
export function Panel({
  title,
  subtitle,
  children,
}: {
  readonly title: ComponentChildren;
  readonly subtitle?: ComponentChildren;
  readonly children: ComponentChildren;
}) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    // Do not take the focus from a form inside the panel.
    const isInside = heading.current?.closest('.panel')?.contains(document.activeElement);
    if (isInside !== true) heading.current?.focus({ preventScroll: true });
  }, []);
  return (
    <aside class="panel" aria-labelledby="panel-title">
      <header>
        <h2 id="panel-title" tabIndex={-1} ref={heading}>
          {title}
        </h2>
        {subtitle}
        <button type="button" class="close" aria-label="Close details" onClick={closePanel}>
          <X aria-hidden="true" />
        </button>
      </header>
      <div class="panel-body">{children}</div>
    </aside>
  );
}

/** A list of label and value pairs. */
export function PropertyList({
  facts,
}: {
  readonly facts: readonly (readonly [name: string, value: ComponentChildren])[];
}) {
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A section of a page, with a border and a heading. */
export function Card({
  title,
  children,
}: {
  readonly title: string;
  readonly children: ComponentChildren;
}) {
  return (
    <section class="card" aria-label={title}>
      <h2>{title}</h2>
      {children}
    </section>
  );
}
