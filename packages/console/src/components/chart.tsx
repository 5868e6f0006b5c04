import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { formatTimeOfDay, UNKNOWN_VALUE_TEXT, formatZoneOffset } from '../lib/format.ts';
import { useObservableValue } from '../lib/observable-value.ts';
import { themeColorOf, theme } from '../lib/theme.ts';
import { useWidth } from '../lib/use-width.ts';
import { Card } from './layout.tsx';

const HEIGHT = 140;

interface ChartProps {
  readonly title: string;
  readonly timesMs: number[];
  /** One or two lines, by label. null is a gap. */
  readonly lines: Readonly<Record<string, (number | null)[]>>;
  readonly format: (value: number) => string;
  /** The allowed distances between the grid lines of the y axis. Default: decimal steps. */
  readonly steps?: number[];
}

/** A line chart over time. Its legend shows the values under the pointer, or else the latest ones. */
export function Chart(props: ChartProps): VNode {
  const { title, timesMs, lines, format } = props;
  const [box, width] = useWidth();
  const plot = useRef<uPlot>(null);
  const [pointed, setPointed] = useState<number | undefined>(undefined);
  const data: uPlot.AlignedData = [timesMs, ...Object.values(lines)];
  const hasData = timesMs.length > 1;

  useEffect(() => {
    if (box.current === null || width === 0 || !hasData) return undefined;
    const hooks = { setCursor: [({ cursor }: uPlot) => setPointed(cursor.idx ?? undefined)] };
    plot.current = new uPlot({ ...optionsOf(props, width), hooks }, data, box.current);
    return () => {
      plot.current?.destroy();
      plot.current = null;
    };
  }, [width, hasData, useObservableValue(theme)]);
  useEffect(() => plot.current?.setData(data), [timesMs]);

  const legend = Object.entries(lines).map(([label, values], index) => {
    const value = values.at(pointed ?? -1);
    return (
      <span class={`key line-${index}`}>
        {label} <b>{value == null ? UNKNOWN_VALUE_TEXT : format(value)}</b>
      </span>
    );
  });
  return (
    <Card
      title={title}
      actions={
        <>
          {legend}
          <small>{formatZoneOffset(Date.now())}</small>
        </>
      }
    >
      <div class="chart" ref={box} role="img" aria-label={`${title} over time`}>
        {!hasData && <p>Waiting for measurements…</p>}
      </div>
    </Card>
  );
}

function optionsOf({ lines, format, steps }: ChartProps, width: number): uPlot.Options {
  const axis = {
    stroke: themeColorOf('muted'),
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
  };
  const series = Object.keys(lines).map((_, index): uPlot.Series => {
    const stroke = themeColorOf(`line-${index}`);
    return { stroke, fill: `${stroke}14`, width: 1.5, points: { show: false } };
  });
  return {
    width,
    height: HEIGHT,
    ms: 1,
    padding: [12, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: { y: { range: (_, _min, max) => [0, Math.max(max * 1.1, 4)] } },
    series: [{}, ...series],
    axes: [
      {
        ...axis,
        size: 30,
        gap: 10,
        space: 80,
        grid: { show: false },
        values: (_, ticks) => ticks.map((ms) => (ms % 1_000 === 0 ? formatTimeOfDay(ms) : '')),
      },
      {
        ...axis,
        size: 62,
        space: 24,
        grid: { stroke: themeColorOf('border'), width: 1 },
        values: (_, ticks) => ticks.map(format),
        ...(steps && { incrs: steps }),
      },
    ],
  };
}
