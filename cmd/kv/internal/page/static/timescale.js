// The time scale below a chart whose bars are restore points.
//
// Those bars are equally wide, so that a finger or a slider can select each of them. But a point
// covers a second in a burst, a minute when the database is idle, and hours after an outage. A band
// therefore leads from each bar to its place on an axis that is linear in time, and long bars are
// labelled with their duration.

import { svg } from './dom.js'

/** @typedef {import('./api.js').Edge} Edge */

const longFactor = 1.5 // a long bar lasts this many times as long as the average bar
const labelWidth = 16 // in percent of the axis, on a phone

/** @param {number} microseconds */
export function duration(microseconds) {
  /** @type {[string, number][]} */
  const units = [['d', 86_400e6], ['h', 3600e6], ['min', 60e6], ['s', 1e6], ['ms', 1e3]]
  const [name, length] = units.find(([, n]) => microseconds >= n) ?? ['µs', 1]
  return `${Number((microseconds / length).toPrecision(2))} ${name}`
}

/** longBars returns the indexes of the bars that are much too narrow for their time. @param {Edge[]} edges */
function longBars(edges) {
  const average = (edges[edges.length - 1].time - edges[0].time) / (edges.length - 1)
  return edges.slice(1).flatMap(({ time }, i) => time - edges[i].time > longFactor * average ? [i] : [])
}

/** @param {Edge[]} edges @param {number[]} selected the indexes of bars */
export function timeScale(edges, selected) {
  const bars = edges.length - 1
  const total = Math.max(1, edges[bars].time - edges[0].time)
  const places = edges.map(({ time }) => 100 * (time - edges[0].time) / total)
  const long = longBars(edges)
  const bands = edges.slice(1).map((_, i) => svg('polygon', {
    class: selected.includes(i) ? 'selected' : long.includes(i) && 'long',
    points: `${100 * i / bars},0 ${places[i]},1 ${places[i]},2 ${places[i + 1]},2 ${places[i + 1]},1 ${100 * (i + 1) / bars},0`,
  }))
  return svg('svg', { class: 'scale', 'data-id': 'scale' },
    svg('svg', { viewBox: '0 0 100 2', preserveAspectRatio: 'none' }, ...bands),
    ...labels(edges, places, long))
}

/**
 * labels returns the duration of each run of long bars. Of two labels that would overlap, it omits
 * that of the shorter run.
 * @param {Edge[]} edges
 * @param {number[]} places of the edges, in percent of the axis
 * @param {number[]} long
 */
function labels(edges, places, long) {
  const ends = long.filter(i => !long.includes(i + 1)).map(i => i + 1)
  const runs = long.filter(i => !long.includes(i - 1)).map((begin, i) => ({
    length: edges[ends[i]].time - edges[begin].time,
    x: Math.max(labelWidth / 2, Math.min(100 - labelWidth / 2, (places[begin] + places[ends[i]]) / 2)),
  }))
  /** @type {typeof runs} */
  const shown = []
  for (const run of runs.toSorted((a, b) => b.length - a.length)) {
    if (shown.every(({ x }) => Math.abs(x - run.x) >= labelWidth)) shown.push(run)
  }
  return shown.toSorted((a, b) => a.x - b.x).map(({ x, length }) => svg('text', { x: `${x}%`, y: '75%' }, duration(length)))
}
