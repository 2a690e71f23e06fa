//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"os"
	"path/filepath"
)

const (
	docsFile = "docs/dashboard.png"
	pagesDir = "bin/screenshots"

	windowWidth  = 1440
	windowHeight = 1000
	phoneWidth   = 390
)

// resize sets the height of the window and the preferred theme, and waits until the page has rendered them.
func (s *session) resize(ctx context.Context, theme string, height int) error {
	err := s.browser.DevTools(ctx, "Emulation.setDeviceMetricsOverride",
		map[string]any{"width": s.width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
	if err != nil {
		return err
	}

	err = s.browser.DevTools(ctx, "Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{
		{"name": "prefers-color-scheme", "value": theme}, {"name": "prefers-reduced-motion", "value": "reduce"},
	}}, nil)
	if err != nil {
		return err
	}
	if err := s.browser.WaitFor(ctx, fmt.Sprintf("html[data-theme=%q]", theme)); err != nil {
		return err
	}
	return s.browser.Run(ctx, nil, "scrollTo(0, 0); return new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
}

// capture returns a PNG of the window.
func (s *session) capture(ctx context.Context, theme string, height int) ([]byte, error) {
	if err := s.resize(ctx, theme, height); err != nil {
		return nil, err
	}
	var result struct{ Data []byte }
	err := s.browser.DevTools(ctx, "Page.captureScreenshot", nil, &result)
	return result.Data, err
}

// captureThemes writes NAME-light.png and NAME-dark.png.
func (s *session) captureThemes(ctx context.Context, name string, height int) error {
	for _, theme := range []string{"light", "dark"} {
		data, err := s.capture(ctx, theme, height)
		if err != nil {
			return err
		}
		if err := writeFile(filepath.Join(pagesDir, name+"-"+theme+".png"), data); err != nil {
			return err
		}
	}
	return nil
}

// capturePage is captureThemes for the whole page.
func (s *session) capturePage(ctx context.Context, name string) error {
	if err := s.resize(ctx, "light", windowHeight); err != nil {
		return err
	}
	var height int
	if err := s.browser.Run(ctx, &height, "return document.documentElement.scrollHeight"); err != nil {
		return err
	}
	return s.captureThemes(ctx, name, height)
}

// captureForDocs writes docsFile. A palette makes it less than half as large.
func (s *session) captureForDocs(ctx context.Context) error {
	data, err := s.capture(ctx, "light", windowHeight)
	if err != nil {
		return err
	}

	original, err := png.Decode(bytes.NewReader(data))
	if err != nil {
		return err
	}

	paletted := image.NewPaletted(original.Bounds(), choosePalette(original))
	draw.Draw(paletted, paletted.Bounds(), original, image.Point{}, draw.Src)
	var small bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, paletted); err != nil {
		return err
	}
	return writeFile(docsFile, small.Bytes())
}

// choosePalette returns up to 256 colors. Each is the one whose pixels the colors before it represent worst.
func choosePalette(picture image.Image) color.Palette {
	pixels := map[color.RGBA]int{}
	squaredError := map[color.RGBA]int{}
	for y := range picture.Bounds().Dy() {
		for x := range picture.Bounds().Dx() {
			c := color.RGBAModel.Convert(picture.At(x, y)).(color.RGBA)
			pixels[c]++
			squaredError[c] = 3 * 255 * 255
		}
	}

	var palette color.Palette
	for range min(256, len(pixels)) {
		var worst color.RGBA
		for c := range pixels {
			if pixels[c]*squaredError[c] > pixels[worst]*squaredError[worst] {
				worst = c
			}
		}

		palette = append(palette, worst)
		for c := range pixels {
			r := int(c.R) - int(worst.R)
			g := int(c.G) - int(worst.G)
			b := int(c.B) - int(worst.B)
			squaredError[c] = min(squaredError[c], r*r+g*g+b*b)
		}
	}

	return palette
}

func writeFile(name string, data []byte) error {
	fmt.Printf("  %s (%d KiB)\n", name, len(data)>>10)
	return os.WriteFile(name, data, 0o644)
}
