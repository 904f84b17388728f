/** Builds page content. Strings always become text nodes, so no name can inject markup. */
export type Content = Node | string;

/** A class that selects a colour in style.css. */
export type Tone = 'good' | 'warning' | 'bad' | 'accent' | '';

export function byId(id: string): HTMLElement {
  const found = document.getElementById(id);
  if (found === null) throw new Error(`the page has no element #${id}`);
  return found;
}

export function html(
  tag: keyof HTMLElementTagNameMap,
  className: string,
  ...content: readonly Content[]
): HTMLElement {
  const element = document.createElement(tag);
  element.className = className;
  element.append(...content);
  return element;
}

export function svg(
  tag: keyof SVGElementTagNameMap,
  attributes: Readonly<Record<string, string | number>>,
  ...content: readonly Content[]
): SVGElement {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...content);
  return element;
}

/** Leaves equal content in place, which keeps text selected and screen readers quiet. */
export function show(id: string, ...content: readonly Content[]): void {
  const current = byId(id);
  const next = current.cloneNode() as HTMLElement;
  next.append(...content);
  if (!current.isEqualNode(next)) current.replaceChildren(...content);
}

export type Column<Row> = readonly [title: string, className: string, cell: (row: Row) => Content];

export function table<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): HTMLElement {
  const cellsOf = (row: Row): HTMLElement[] =>
    columns.map(([title, className, cell]) => {
      const element = html('td', className, cell(row));
      element.dataset['label'] = title;
      return element;
    });
  const titles = columns.map(([title, className]) => html('th', className, title));
  const body = rows.map((row) => html('tr', '', ...cellsOf(row)));
  return html(
    'table',
    '',
    html('thead', '', html('tr', '', ...titles)),
    html('tbody', '', ...body),
  );
}
