# Draws the table of make bench-hits: by how many points each policy misses the best one.
set terminal pngcairo size 1300,400 noenhanced font ",10"
set output "build/hits.png"
set datafile separator "\t"
set title "Hits of 100 requests that each policy has fewer than the best one (shorter is better; cut at 15)"
set style data histograms
set style fill solid 0.9
set key outside right autotitle columnheader
set grid ytics
set yrange [0:15]
max(a, b) = a > b ? a : b
plot for [i=2:7] "< sed -E 's/  +/\t/g' build/hits.txt" using (max(max(max($2, $3), max($4, $5)), max($6, $7)) - column(i)):xtic(1) title columnheader(i)
