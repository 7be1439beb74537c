/** The heading of a collapsible section. */
import { ChevronRight } from 'lucide-preact';
import type { ComponentChildren } from 'preact';

/** A `summary` element with an arrow that shows whether its `details` element is open. */
export function Summary({ children }: { readonly children: ComponentChildren }) {
  return (
    <summary class="disclosure">
      <ChevronRight aria-hidden="true" /> {children}
    </summary>
  );
}
