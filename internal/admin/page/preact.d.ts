// Types for .ci/console/check. tsc does not infer from preact.js that h is variadic.
export function h(type: any, props?: any, ...children: any[]): any;
export function render(tree: any, parent: Element): void;
