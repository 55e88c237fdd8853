// C0 and C1 controls, DEL, line separators, and the marks that reorder a line: what can move a cursor, recolour a screen
// or make one text look like another.
const controls = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g
const controlsExceptLayout = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g

/** Escapes text from clients for a terminal: control characters become escapes such as `\u001b`. */
export function escapeControls(text: string): string {
  return text.replace(controls, escaped)
}

/** The same for a payload, which may have lines and tabs of its own. */
export function escapeControlsInLines(text: string): string {
  return text.replace(controlsExceptLayout, escaped)
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}
