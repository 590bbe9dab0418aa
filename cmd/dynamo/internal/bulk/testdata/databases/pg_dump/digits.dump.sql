--
-- PostgreSQL database dump
--

\restrict OyCrNA7zAZFKTdGS1KCnneLuR8qhlOoCkWBNe4jnKdzOKi18Xa2YcdZad9WZ6mO

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Data for Name: digits; Type: TABLE DATA; Schema: public; Owner: test
--

COPY public.digits (id, name, price, day, note) FROM stdin;
1	3.10	9.50	2024-01-02	5550100
2	3.9	1.50	2024-01-03	5550101
\.


--
-- PostgreSQL database dump complete
--

\unrestrict OyCrNA7zAZFKTdGS1KCnneLuR8qhlOoCkWBNe4jnKdzOKi18Xa2YcdZad9WZ6mO

