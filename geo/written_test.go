package geo_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/geo"
)

// TestPositionsAsPeopleWriteThem reads positions as maps, spreadsheets and encyclopedias show them.
func TestPositionsAsPeopleWriteThem(t *testing.T) {
	for _, c := range []struct {
		text string
		want string
	}{
		{"52.37,4.89", "52.37,4.89"},
		{"52.37, 4.89", "52.37,4.89"},
		{" 52.37 4.89 ", "52.37,4.89"},
		{"52.37\t4.89", "52.37,4.89"},
		{"52.37; 4.89", "52.37,4.89"},
		{"52.37/4.89", "52.37,4.89"},
		{"(52.37, 4.89)", "52.37,4.89"},
		{"\ufeff52.37,\u00a04.89\r", "52.37,4.89"},
		{"52,37 4,89", "52.37,4.89"},
		{"52,37, 4,89", "52.37,4.89"},
		{"52,37;4,89", "52.37,4.89"},
		{"52,37\t4,89", "52.37,4.89"},
		{"(52,37; 4,89)", "52.37,4.89"},
		{"-33,87 151,21", "-33.87,151.21"},
		{"52,37° N, 4,89° E", "52.37,4.89"},
		{"52.37° N, 4.89° E", "52.37,4.89"},
		{"52.37°N 4.89°E", "52.37,4.89"},
		{"52.37N4.89E", "52.37,4.89"},
		{"52.37 n, 4.89 e", "52.37,4.89"},
		{"N52.37 E4.89", "52.37,4.89"},
		{"N 52.37, E 4.89", "52.37,4.89"},
		{"4.89° E, 52.37° N", "52.37,4.89"},
		{"52.37°, 4.89°", "52.37,4.89"},
		{"33.87° S, 151.21° E", "-33.87,151.21"},
		{"40.71° N, 74.01° W", "40.71,-74.01"},
		{"40.71° N, -74.01° W", "40.71,-74.01"},
		{"−33.87, 151.21", "-33.87,151.21"},
		{"-33.87,151.21", "-33.87,151.21"},
		{"+52.37,+4.89", "52.37,4.89"},
		{`52°22'12"N 4°53'24"E`, "52.37,4.89"},
		{`52°22'12.0"N 4°53'24.0"E`, "52.37,4.89"},
		{"52° 22′ 12″ N, 4° 53′ 24″ E", "52.37,4.89"},
		{"52°22’12”N 4°53’24”E", "52.37,4.89"},
		{"52°22''12''N", ""},
		{"52°22'12''N 4°53'24''E", "52.37,4.89"},
		{"52°22.2'N, 4°53.4'E", "52.37,4.89"},
		{"52° 22,2' N 4° 53,4' E", "52.37,4.89"},
		{"40°42′45″N 74°0′22″W", "40.71,-74.01"},
		{"52,37", "52,37"},
		{"52, 37", "52,37"},
		{"52 4", "52,4"},
		{"0,0", "0,0"},
		{"90,-180", "90,-180"},
		{".5,1.", "0.5,1"},
	} {
		p, err := geo.ParsePoint(c.text)
		if c.want == "" && err == nil || c.want != "" && (err != nil || p.String() != c.want) {
			t.Errorf("%q is %v, %v, expected %s", c.text, p, err, c.want)
		}
	}
}

// TestPositionsThatMayMeanTwoThings checks that ambiguous positions are refused, and that the message names the cause.
func TestPositionsThatMayMeanTwoThings(t *testing.T) {
	for text, want := range map[string]string{
		"52,37 4":                 "two ways",
		"52,37,4,89":              "decimals need a point",
		"52.37 4,89":              "decimals need a point",
		"40.71, 74.01 W":          "both numbers",
		"52.37° N, 4.89":          "one of N and S",
		"52.37° N, 4.89° O":       "one of N and S", // east in German, west in French
		"52.37 N 4.89 N":          "one of N and S",
		"(52.37, 4.89":            "parenthesis",
		"[4.89, 52.37]":           "not a position", // GeoJSON has the longitude first
		"152.37,4.89":             "within 90",
		"52.37,184.89":            "within 180",
		"52.37 - 4.89":            "not a position",
		"52.37-4.89":              "not a position",
		"41 24.2028, 2 10.4418":   "follows it",
		"52.37,4.89 Amsterdam":    "follows it",
		"52.37.1,4.89":            "not a position",
		"NaN,0":                   "not a position",
		"52°99'N 4°E":             "not a position",
		"Amsterdam":               "not a position",
		"":                        "not a position",
		strings.Repeat("9", 4000): "not a position",
	} {
		if p, err := geo.ParsePoint(text); !errors.Is(err, geo.ErrPoint) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.50q is %v, %v, expected %q", text, p, err, want)
		}
	}
}

func TestPlacesAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"52,37 4,89":                        "52.37,4.89",
		"52,37 4,89 Amsterdam, NL":          "52.37,4.89 Amsterdam, NL",
		"52,37 4,89, 25 Amsterdam, NL":      "52.37,4.89,25 Amsterdam, NL",
		"52.37, 4.89 Amsterdam, NL":         "52.37,4.89 Amsterdam, NL",
		"52.37, 4.89, Amsterdam, NL":        "52.37,4.89 Amsterdam, NL",
		"52.37, 4.89, 25, Amsterdam, NL":    "52.37,4.89,25 Amsterdam, NL",
		"(52.37, 4.89) Amsterdam":           "52.37,4.89 Amsterdam",
		"(52.37, 4.89), 25 Amsterdam":       "52.37,4.89,25 Amsterdam",
		"52.37° N, 4.89° E Eindhoven":       "52.37,4.89 Eindhoven",
		"52.37,4.89 Eindhoven":              "52.37,4.89 Eindhoven",
		"43.4,3.69 Sète":                    "43.4,3.69 Sète",
		"52.37,4.89 N Holland":              "52.37,4.89 N Holland",
		"52.37,4.89 ’s-Gravenhage":          "52.37,4.89 ’s-Gravenhage",
		"52.37,4.89 1012 AB Amsterdam":      "52.37,4.89 1012 AB Amsterdam",
		"52,37 Somewhere":                   "52,37 Somewhere",
		"52,37,25 Somewhere":                "52,37,25 Somewhere",
		"52,37 4th street":                  "52,37 4th street",
		`52°22'12"N 4°53'24"E,25 Amsterdam`: "52.37,4.89,25 Amsterdam",
		"40.71, 74.01 W New York":           "", // west, or in the west of New York?
		"52,37 4":                           "",
		"52,37 4 Amsterdam":                 "",
		"52.0,37.0 7 Oaks":                  "", // would be kept as "52,37 7 Oaks"
		"52.37,4.89,25,5 Amsterdam":         "",
		"52.37,4.89,25.5":                   "",
	} {
		p, err := geo.ParsePlace(text)
		if want == "" && err == nil || want != "" && (err != nil || p.Text() != want) {
			t.Errorf("%q is %q, %v, expected %q", text, p.Text(), err, want)
		}
	}
}

// TestPositionsComeBack checks that every notation of a position parses to that position.
func TestPositionsComeBack(t *testing.T) {
	direction := func(v float64, letters string) string {
		if v < 0 {
			return letters[1:]
		}
		return letters[:1]
	}
	sixtieths := func(v float64) string {
		s := int(math.Round(math.Abs(v) * 3600))
		return fmt.Sprintf(`%d°%d'%d"`, s/3600, s/60%60, s%60)
	}
	comma := func(v float64) string { return strings.Replace(fmt.Sprintf("%.4f", v), ".", ",", 1) }
	rapid.Check(t, func(t *rapid.T) {
		p := anywhere(t, "p")
		for _, text := range []string{
			fmt.Sprintf("%.4f, %.4f", p.Lat, p.Lon),
			comma(p.Lat) + " " + comma(p.Lon),
			comma(p.Lat) + "; " + comma(p.Lon),
			fmt.Sprintf("%.4f° %s, %.4f° %s", math.Abs(p.Lat), direction(p.Lat, "NS"), math.Abs(p.Lon), direction(p.Lon, "EW")),
			sixtieths(p.Lat) + direction(p.Lat, "NS") + " " + sixtieths(p.Lon) + direction(p.Lon, "EW"),
		} {
			got, err := geo.ParsePoint(text)
			if err != nil || math.Abs(got.Lat-p.Lat) > 2e-4 || math.Abs(got.Lon-p.Lon) > 2e-4 {
				t.Fatalf("%q is %v, %v, expected %v", text, got, err, p)
			}
		}
	})
}

func FuzzParsePoint(f *testing.F) {
	for _, s := range []string{"52.37,4.89", "52,37 4,89", "(52.37, 4.89)", "52.37° N, 4.89° E", `52°22'12"N 4°53'24"E`, "S33.87 E151.21", "−33,87;151,21"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		p, err := geo.ParsePoint(s)
		if err != nil {
			return
		}
		if !(math.Abs(p.Lat) <= 90 && math.Abs(p.Lon) <= 180) {
			t.Fatalf("%q is %v", s, p)
		}
		if again, err := geo.ParsePoint(p.String()); err != nil || again.String() != p.String() {
			t.Fatalf("%q is %v, and that %v: %v", s, p, again, err)
		}
	})
}

// TestEveryPositionIsAPlace uses as many decimals as maps copy.
func TestEveryPositionIsAPlace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		at := geo.Point{Lat: rapid.Float64Range(-90, 90).Draw(t, "lat"), Lon: rapid.Float64Range(-180, 180).Draw(t, "lon")}
		text := fmt.Sprintf("%.6f, %.6f Amsterdam, NL", at.Lat, at.Lon)
		p, err := geo.ParsePlace(text)
		if err != nil || geo.Km(p.Unit, at.Unit()) > 2 {
			t.Fatalf("ParsePlace(%q) = %q, %v, want a place within 2 km", text, p.Text(), err)
		}
		if again, err := geo.ParsePlace(p.Text()); err != nil || again != p {
			t.Fatalf("ParsePlace(%q) = %q, %v, want the same place", p.Text(), again.Text(), err)
		}
	})
}
