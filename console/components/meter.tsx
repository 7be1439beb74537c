/** A bar that shows how much of a resource is in use, and its figure. */
import { TriangleAlert } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { isNearlyFull } from '../../src/core/nodes/inventory/model/node-columns.ts';

/** The usage of a disk or of memory, in percent. The bar has the warning colour if it is nearly full. */
export function FullnessMeter({
  label,
  usage,
}: {
  readonly label: string;
  readonly usage: number | null;
}) {
  return (
    <meter
      class={isNearlyFull(usage) ? 'warning' : ''}
      value={usage ?? 0}
      max={100}
      aria-label={label}
    />
  );
}

/** The text that goes with a `FullnessMeter`. An icon repeats the warning of its colour. */
export function FullnessText({
  usage,
  children,
}: {
  readonly usage: number | null;
  readonly children: ComponentChildren;
}) {
  if (!isNearlyFull(usage)) return <span>{children}</span>;
  return (
    <span class="warning">
      <TriangleAlert role="img" aria-label="Nearly full" /> {children}
    </span>
  );
}
