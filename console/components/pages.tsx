/** The page buttons of a list that the server pages. The URL holds the page number. */
import { useEffect } from 'preact/hooks';
import { query, setQuery } from '../api/location.ts';

export const pageSize = 50;
/** The highest page number that the API accepts. */
const pageNumberMax = 1_000_000;

export function currentPage(): number {
  return Math.min(pageNumberMax, Math.max(1, Math.trunc(Number(query.value.get('page'))) || 1));
}

function goToPage(page: number): void {
  setQuery({ page: page === 1 ? null : String(page) });
}

/** Renders nothing if the list has only one page. */
export function Pages({
  total,
}: {
  /** The number of items on all pages. */
  readonly total: number;
}) {
  const page = currentPage();
  const last = Math.max(1, Math.ceil(total / pageSize));
  useEffect(() => {
    // The page may no longer exist if items were deleted or the URL is an old bookmark. A change
    // of `page` alone is not checked, because `total` may still belong to the previous filter.
    if (page > last) goToPage(last);
  }, [last]);
  if (last === 1) return null;
  return (
    <nav class="pages" aria-label="Pages">
      <button type="button" disabled={page === 1} onClick={() => goToPage(page - 1)}>
        Previous
      </button>
      <span>
        Page {page} of {last}
      </span>
      <button type="button" disabled={page >= last} onClick={() => goToPage(page + 1)}>
        Next
      </button>
    </nav>
  );
}
