/* --- further functions: group --- */
