module kubernetes

go 1.26
